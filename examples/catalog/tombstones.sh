#!/usr/bin/env bash
# Writes a tombstone for each key that a view has and the publisher's table lacks. It needs the AWS CLI and jq.
# It replaces no row, so you can repeat it, and products can change meanwhile.
set -euo pipefail

# Adapt these names to your tables.
key=sku                # the only key of both tables
version=version
kind=kind              # an attribute that no product has; items of the view with it get no tombstone
view_index=by_category # an index that only the view has; if you leave it empty, swapped tables go unnoticed

refuse() {
  echo "$1 Nothing was written." >&2
  exit 1
}

usage='./tombstones.sh VIEW_TABLE PRODUCTS_TABLE'
[[ $# == 2 && $1 != -* && $2 != -* ]] || refuse "Name two tables and no option, as in \"$usage\"."
view=$1
products=$2

# Checks a table's key, and whether it has the view's index. With swapped tables, the tombstones would hide live products.
check() {
  local table=$1 needs_index=$2 description keys has_index
  description=$(aws dynamodb describe-table --table-name "$table" --query Table --output json)

  keys=$(jq --raw-output '[.KeySchema[].AttributeName] | join(" and ")' <<<"$description")
  [[ $keys == "$key" ]] ||
    refuse "The key of $table is $keys, and not $key. Check the table's name, or set \"key\" at the top of this script, which supports no sort key."

  [[ -n $view_index ]] || return 0
  has_index=$(jq --arg name "$view_index" 'any(.GlobalSecondaryIndexes[]?; .IndexName == $name)' <<<"$description")
  [[ $has_index == "$needs_index" ]] ||
    refuse "The index $view_index must exist in $view, and not in $products. Name the view first, or set \"view_index\" at the top of this script."
}
check "$view" true
check "$products" false

scan() {
  aws dynamodb scan --table-name "$1" --consistent-read --query Items --output json --projection-expression '#key, #version, #kind' \
    --expression-attribute-names "{\"#key\": \"$key\", \"#version\": \"$version\", \"#kind\": \"$kind\"}"
}

put_if_absent() {
  aws dynamodb put-item --table-name "$products" --item "$1" --condition-expression 'attribute_not_exists(#key)' \
    --expression-attribute-names "{\"#key\": \"$key\"}"
}

items=$(scan "$view")
[[ $(jq --arg version "$version" 'length == 0 or any(.[$version].N)' <<<"$items") == true ]] ||
  refuse "No item of $view has a number in $version. Set \"version\" at the top of this script."

skipped=$(jq --arg kind "$kind" 'map(select(.[$kind])) | length' <<<"$items")
((skipped == 0)) ||
  echo "Items of $view that are skipped because they have $kind: $skipped. If they are products, set \"kind\" at the top of this script, and run it again." >&2

# A tombstone needs a higher version than the view's item, or the view would skip it.
tombstones=$({ echo "$items" && scan "$products"; } | jq --slurp --compact-output --arg key "$key" --arg version "$version" --arg kind "$kind" '
  select(length == 2) | INDEX(.[1][]; .[$key]) as $rows
  | .[0][] | select(.[$kind] == null and $rows[.[$key] | tostring] == null)
  | {($key): .[$key], ($version): {N: (.[$version].N // 0 | tonumber + 1 | tostring)}}')

# jq rounds larger numbers, and the view would skip a tombstone whose version was rounded down.
too_long=$(jq --slurp --compact-output --arg key "$key" --arg version "$version" '
  map(select(.[$version].N | tonumber - 1 | fabs >= 1e15) | .[$key][])' <<<"$tombstones")
[[ $too_long == '[]' ]] ||
  refuse "These keys have a version of more than 15 digits in $view: $too_long. Put each into $products with only that version plus one, and run this command again."

written=0
while read -r tombstone && [[ -n $tombstone ]]; do
  if error=$(put_if_absent "$tombstone" 2>&1); then
    echo "$tombstone"
    written=$((written + 1))
  elif [[ $error != *ConditionalCheckFailed* ]]; then
    echo "$error" >&2
    echo "Fix the cause, and run this command again to continue." >&2
    exit 1
  fi
done <<<"$tombstones"

echo "Tombstones written to $products: $written. The next snapshot sends them to the copies."
