"""The program's side of docs/lab/design/protocol.md. You need not read this package."""
