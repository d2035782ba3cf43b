#!/usr/bin/env bash
# Writes a tombstone for each key that a view has and the publisher's table lacks. It needs the AWS CLI and jq.
# It replaces no row, so you can repeat it, and products can change meanwhile.
set -euo pipefail

usage='name both tables, as in: ./tombstones.sh VIEW_TABLE PRODUCTS_TABLE'
view=${1:?$usage}
products=${2:?$usage}

scan() {
  aws dynamodb scan --table-name "$1" --consistent-read --projection-expression 'sku, version, kind' --query Items --output json
}

# A tombstone needs a higher version than the view's item, or the view would skip it.
tombstones=$({ scan "$view" && scan "$products"; } | jq --slurp --compact-output '
  select(length == 2) | INDEX(.[1][]; .sku) as $rows
  | .[0][] | select(.kind == null and $rows[.sku | tostring] == null)
  | {sku, version: {N: (.version.N // 0 | tonumber + 1 | tostring)}}')

written=0
while read -r tombstone && [[ -n $tombstone ]]; do
  if error=$(aws dynamodb put-item --table-name "$products" --item "$tombstone" --condition-expression 'attribute_not_exists(sku)' 2>&1); then
    echo "$tombstone"
    written=$((written + 1))
  elif [[ $error != *ConditionalCheckFailed* ]]; then
    echo "$error" >&2
    echo "Fix the cause, and run this command again to continue." >&2
    exit 1
  fi
done <<<"$tombstones"

echo "Tombstones written to $products: $written. The next snapshot sends them to the copies."
