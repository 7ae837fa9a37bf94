"""The reference solution of the RPC design project."""
