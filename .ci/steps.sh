# The steps that `.ci/check` and `.ci/run` share, and how steps are run. The caller sets `tools`, the folder for installed programs.

export PATH="$tools/python/bin:$tools/conda/bin:$PATH:$HOME/.cargo/bin"
export CARGO_TERM_COLOR=never
logs=$(mktemp -d)
touch "$logs/times" "$logs/omitted"

# --- running steps ---------------------------------------------------------------------------------------------------------------

# Runs a command to its end, and then prints its output in one piece: step NAME COMMAND…
step() {
  local name=$1 start=$SECONDS log cpu outcome=''
  shift
  log=$(mktemp -p "$logs")
  echo "started: $name"
  # In the background, because a condition would turn off `set -e` within the command.
  (trap 'times >"$log.cpu"' EXIT && "$@") >"$log" 2>&1 &
  wait $! || outcome=': FAILED'
  [ -z "$outcome" ] || { grep -A2 'panicked at' "$log" || tail -n 8 "$log"; } | cut -c1-300 | sed -n 1,24p >>"$logs/panics"
  cpu=$(awk -F '[ms ]+' '{ sum += 60 * ($1 + $3) + $2 + $4 } END { print int(sum) }' "$log.cpu")
  printf '%5d s, %4d s of CPU  %s\n' $((SECONDS - start)) "$cpu" "$name$outcome" | tee -a "$logs/times" | flock "$logs/times" cat - "$log"
}

has_failed() { grep -q ': FAILED$' "$logs/times"; }

# Notes what this run does not do, for the list at its end.
omit() { echo "  $1" >>"$logs/omitted"; }

# Adds a line to the list of times, with the sum of the steps so far.
subtotal() {
  local cpu
  cpu=$(awk '!/^=/ { sum += $3 } END { print int(sum) }' "$logs/times")
  printf '=%4d s, %4d s of CPU  %s\n' $SECONDS "$cpu" "$1" >>"$logs/times"
}

# Lowers the priority of this shell and of all that it starts.
give_way() { renice --priority "$1" $BASHPID >/dev/null; }

finish() {
  local status=$?
  subtotal "in all"
  printf '\nHow long it took; some steps ran at the same time:\n%s\n' "$(cat "$logs/times")"
  [ ! -s "$logs/omitted" ] || printf '\nLeft out:\n%s\n' "$(cat "$logs/omitted")"
  [ ! -s "$logs/panics" ] || printf '\nWhat the failed steps said:\n%s\n' "$(cat "$logs/panics")"
  ! has_failed || status=1
  rm -rf "$logs"
  exit $status
}
trap finish EXIT

# --- the steps -------------------------------------------------------------------------------------------------------------------

python_checks() {
  local folders=(tests/{connectors,faults,peers} deploy/{device,examples,scale})
  "$tools/linters/bin/ruff" check --no-cache --select E4,E7,E9,F,B "${folders[@]}"
  "$tools/linters/bin/mypy" --cache-dir target/mypy --no-site-packages --ignore-missing-imports "${folders[@]}"
}

# The console's built files must be those of its sources.
console() {
  npm run --silent --prefix src/console check
  npm run --silent --prefix src/console test
  npm run --silent --prefix src/console build -- "$logs"
  diff -r src/console/built "$logs/built"
}

# All that needs no compiler.
check_sources() {
  step "format" cargo fmt --all --check
  step "lints and types of Python" python_checks
  step "console" console
}

build_tests() { cargo test --locked --no-run --quiet; }

# The README's test command. It names those that hang.
cargo_test() { timeout --foreground 30m cargo test --locked --no-fail-fast; }

clippy() { cargo clippy --locked --all-targets --quiet "$@" -- -D warnings; }

# With the fuzz targets. The feature `sql` has a step of its own.
lints() { clippy --features full,fuzz; }
