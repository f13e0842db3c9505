# Runs as many steps as fit into the time that is left, those first that have waited longest. The caller sets `turns`, the
# folder that remembers when each step has last passed and how long it took, and `deadline`, in seconds since its start.

queue=()

# Adds a step: enqueue MINUTES NAME COMMAND…
# The minutes are those on two slow cores without a cache. With a `~` before them, the step's last duration replaces them.
enqueue() {
  local minutes=$1 name=$2 passed=0 seconds='' lot
  shift 2
  [ ! -s "$turns/$name" ] || read -r passed seconds <"$turns/$name"
  if [[ $minutes == '~'* && -n $seconds ]]; then seconds=$((seconds * 3 / 2)); else seconds=$((60 * ${minutes#\~})); fi
  # Without a cache no step has waited longer than another. Then each commit draws another order.
  lot=$(git rev-parse HEAD | cat - <(echo "$name") | md5sum | cut -c1-8)
  queue+=("$passed|$lot|$seconds|$name|${*@Q}")
}

run_queue() {
  local entry seconds name command words
  [ ${#queue[@]} -gt 0 ] || return 0
  mkdir -p "$turns"
  mapfile -t queue < <(printf '%s\n' "${queue[@]}" | sort -t '|' -k1,1n -k2,2)
  for entry in "${queue[@]}"; do
    IFS='|' read -r _ _ seconds name command <<<"$entry"
    if [ $((SECONDS + seconds)) -lt "$deadline" ]; then
      eval "words=($command)"
      step "$name" take_turn "$name" "${words[@]}"
    else
      omit "$name"
    fi
  done
}

# A step that fails is the first of the next run.
take_turn() {
  local name=$1 start=$SECONDS
  shift
  echo -1 >"$turns/$name"
  "$@"
  echo "$EPOCHSECONDS $((SECONDS - start))" >"$turns/$name"
}
