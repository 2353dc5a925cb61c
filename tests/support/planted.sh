# shellcheck shell=bash
# To be sourced after lib.sh.
#
#   search BUG...      prints for each planted bug of `sim-services` the first of 300 seeds that exposes it

# search_one SIMULATOR BUG
search_one() {
  local seed output
  for seed in $(seq 0 299); do
    if ! output=$("$1" run --plant "$2" --from "$seed" --seeds 1); then
      echo "$2: ${output%%$'\n'*}" | cut -c 1-200
      [[ $output == *violates* ]]
      return
    fi
  done
  echo "$2 is not found" >&2
  return 1
}

search() {
  local bug
  # The ordinary simulator would hand over to this build too, but would run cargo for every seed.
  (cd "$ROOT" && sim/planted/cargo build --quiet --workspace --bin sim-services)
  for bug; do search_one "${CARGO_TARGET_DIR:-$ROOT/target}/planted/debug/sim-services" "$bug"; done
}
