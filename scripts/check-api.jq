# Prepares the rustdoc JSON of all libraries of a workspace for cargo-semver-checks; see check-api.sh.
#
# Input: one document for each library. Output: one line for each, with its name, a tab and the prepared document.
#
# rustdoc does not describe an item that a library re-exports from another crate, so a moved item would look removed
# and a removed re-export would go unnoticed. This program copies such items, with their fields, variants and
# implementations, into the library that re-exports them.

def name: .index[.root | tostring].name;

# Drops what no lint reads, so that the comparison is fast and the output changes only if an item changes.
# `map_values` would take quadratic time in jq 1.6.
def strip:
  .index |= with_entries(select(.value.inner.impl?.blanket_impl == null))
  | .index as $index
  | .index |= with_entries(.value |= (
      .docs = null | .links = {}
      | if .span then .span = {filename: "FILE", begin: [0, 0], end: [0, 0]} else . end
      | reduce ("struct", "enum", "union") as $kind (.;
          if .inner[$kind]? // false then .inner[$kind].impls |= map(select($index[tostring])) else . end)))
  | .external_crates |= map_values(if has("path") then .path = "" else . end);

# The ids of an item and of all items that it refers to, directly or not. Every number in `inner` is an id.
def reachable($id):
  .index as $index
  | {seen: {}, next: [$id]}
  | until(.next == [];
      .seen += (.next | map({key: tostring, value: true}) | from_entries)
      | .seen as $seen
      | .next |= ([$index[.[] | tostring].inner | .. | numbers] | unique | map(select($seen[tostring] | not))))
  | .seen | keys;

# The part of a library that an item needs, with `$offset` added to all ids so that they do not collide.
def excerpt($id; $offset):
  reachable($id) as $ids
  | def key: tonumber + $offset | tostring;
    def crate: if .crate_id == 0 then . else .crate_id += $offset end;
    def item:
      crate | .id += $offset | (.inner | .. | numbers) += $offset
      | if .inner.module? // false then .inner.module.is_crate = false else . end;
    def only(table; change): [$ids[] as $id | table[$id] // empty | {key: ($id | key), value: change}] | from_entries;
    {index: only(.index; item), paths: only(.paths; crate),
     external_crates: (.external_crates | with_entries(.key |= key))};

# Resolves one re-export at a time, because a copied module can contain further ones.
def inline($libraries):
  . as $own
  | [first(
      .index[] | select(.visibility == "public" and (.inner.use?.id // false))
      | (.inner.use.id | tostring) as $target
      | select($own.index[$target].crate_id != 0)
      | {use: (.id | tostring), target: $own.paths[$target]}
      | select($libraries[.target.path[0] // ""]))] as [$found]
  | if $found == null then . else
      $found.target.path[0] as $name
      | $libraries[$name] as $source
      | (($libraries | keys | index($name) + 1) * 10000000) as $offset
      | (first($source.paths | to_entries[]
          | select(.value.path == $found.target.path and .value.kind == $found.target.kind)
          | select($source.index[.key].crate_id == 0) | .key | tonumber)
          // error("cannot find the re-exported item \($found.target.path | join("::"))")) as $id
      | ($source | excerpt($id; $offset)) as $copy
      | .index = $copy.index + .index | .paths += $copy.paths | .external_crates += $copy.external_crates
      | .index[$found.use].inner.use.id = $id + $offset
      | inline($libraries)
    end;

([inputs | strip | {key: name, value: .}] | from_entries) as $libraries
| $libraries[] | "\(name)\t\(inline($libraries) | tojson)"
