# shellcheck shell=sh disable=SC2154 # bootstrap.cpp sets pack, home_port and home_job.
# A shell may read its script ahead, so all of it is one command.
{
  say() { printf '\n@drover %s %s 0 %s\n' "${SLURM_PROCID:-0}" "$1" "$2"; }
  give_up() {
    say bye "$1"
    exit 1
  }

  # The nodes of a cluster often share the directory, and unpack at the same time.
  unpack() (
    new=$(mktemp -d "$cache/new.XXXXXX") && cd "$new" || exit
    trap 'rm -rf "$new"' EXIT
    trap 'exit 1' HUP INT TERM
    head -c "$total" >pack || exit
    printf %s "$index" | while read -r offset size name; do
      tail -c "+$offset" pack | head -c "$size" >"$name" && [ "$(wc -c <"$name")" -eq "$size" ] || exit
    done || exit
    rm pack && chmod 700 ./* && { mv -T "$new" "$cache/$pack" || [ -d "$cache/$pack" ]; } || exit
    # The three versions that were used last stay.
    # shellcheck disable=SC2012
    ls -dt "$cache"/programs-* | tail -n +4 | while read -r old; do rm -rf "$old"; done
    find "$cache" -maxdepth 1 -name 'new.*' -mtime +0 -exec rm -rf {} +
    true
  )

  umask 077
  unset LD_PRELOAD DROVER_CONFIG
  cache=${XDG_CACHE_HOME:-$HOME/.cache}/drover
  # Compute nodes may have no home directory. Anybody can take a name in /var/tmp first.
  if ! mkdir -p "$cache" 2>/dev/null || [ ! -w "$cache" ]; then
    cache=${DROVER_DIR:-/var/tmp/drover-$(id -u)}
    mkdir -p "$cache"
    [ -n "$(find "$cache" -maxdepth 0 -type d -user "$(id -u)" -perm 700)" ] || cache=
  fi
  state=lacks
  [ ! -d "$cache/$pack" ] || state=has
  say shell "${SLURM_STEP_NUM_TASKS:-1} $state"
  [ "$(uname -sm)" = "Linux x86_64" ] || give_up "it runs $(uname -sm), and Drover needs Linux on x86-64"
  [ -n "$cache" ] || give_up "it has no directory for Drover's programs: make ~/.cache writable there"

  read -r total || exit
  index=
  while read -r line && [ -n "$line" ]; do
    index="$index$line
"
  done
  if [ $state = has ]; then
    [ "$total" = 0 ] || head -c "$total" >/dev/null
    touch "$cache/$pack"
  else
    said=$(unpack 2>&1) || give_up "cannot store Drover's programs in $cache: $(echo "$said" | head -n 1); XDG_CACHE_HOME there can name another directory"
  fi

  left=
  [ "${SLURM_JOB_ID:-$home_job}" = "$home_job" ] || left=$(squeue -h -j "$SLURM_JOB_ID" -o %L </dev/null)
  cd "$cache/$pack" || exit
  [ -x borrowd ] || give_up "no programs may run from $cache: set XDG_CACHE_HOME there to another directory"
  export LD_LIBRARY_PATH=.
  exec ./borrowd host "$home_port" "$left"
}
