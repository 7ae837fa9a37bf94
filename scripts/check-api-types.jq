# Lists the public structs and enums of a library; see check-api.sh.
#
# Input: a document that check-api.jq has prepared. Output: one line for each path by which a caller can name a type,
# with that path, the path of the type's definition, and "open" if the type can grow or "closed" if it cannot.

# The public items of a module and its submodules, as {path, item}. `$ancestors` ends cycles of re-exports.
def exports($index; $path; $ancestors):
  .id as $id
  | select(all($ancestors[]; . != $id))
  | $index[.inner.module.items[] | tostring] | select(.visibility == "public")
  | .inner.use as $use
  | (if $use.is_glob then $path else $path + [$use.name // .name] end) as $path
  | if $use then $index[$use.id | tostring] else . end
  | if .inner.module then exports($index; $path; $ancestors + [$id])
    elif $use.is_glob then empty # the variants of an enum
    else {$path, item: .} end;

# Whether a new field or variant would leave all callers compiling.
def can_grow($index):
  any(.attrs[]; . == "non_exhaustive")
  or any(.inner.struct.kind | objects | (.plain.fields // .tuple)[]; $index[tostring].visibility != "public");

.index as $index
| .paths as $definitions
| $index[.root | tostring]
| exports($index; [.name]; [])
| select(.item.inner | .struct or .enum)
| [(.path, $definitions[.item.id | tostring].path | join("::")),
   if .item | can_grow($index) then "open" else "closed" end]
| join(" ")
