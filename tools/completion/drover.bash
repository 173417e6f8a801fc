# Bash completion of Drover's commands, where bash-completion finds it; or source it.

_drover_nodes() {
  mosctl nodes 2>/dev/null | awk 'NR > 1 && $4 != "revoked" { print $1 }'
}

_drover_jobs() {
  mosps 2>/dev/null | awk 'NR > 1 { print $1 }'
}

_drover_options() {
  "$1" --help 2>/dev/null | grep -oE -- '--[a-z][a-z-]*'
}

_drover() {
  local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]} words=
  case $before in
    -r | --run-on | -j | --only | revoke | release | check | status | drain | open | block | noblock | expel | bring) words=$(_drover_nodes) ;;
    borrow | --hosts) words=$(compgen -A hostname) ;;
    deploy | --remove | --open-ports | --take-over) words="$(_drover_nodes) $(compgen -A hostname)" ;;
    --why | --trace | lock | unlock | explain | checkpoint | cancel) words=$(_drover_jobs) ;;
    -u | --user) words=$(compgen -u) ;;
    --on-loss) words='hold wait kill restart' ;;
    --protect) words='on off require' ;;
    --tasks) words='off auto all' ;;
    --sort) words='name load memory guests speed' ;;
    mosctl) words='status check stay nostay spare nospare block noblock expel bring lock unlock explain speed tune unfence
      pause resume cancel demo borrow release drain open checkpoint debug nodebug nodes init deploy invite join revoke key add' ;;
    mosmigrate | mosps | --pid) words=$(_drover_jobs) ;;
    *) [ "$1" = mosmigrate ] && [ "$COMP_CWORD" = 2 ] && words="home balance $(_drover_nodes)" ;;
  esac
  [[ $word == -* ]] && words=$(_drover_options "$1")
  mapfile -t COMPREPLY < <(compgen -W "$words" -- "$word")
}

# Behind mosrun's own options comes another command, with its own completion.
_drover_mosrun() {
  local i
  for ((i = 1; i < COMP_CWORD; i++)); do
    case ${COMP_WORDS[i]} in
      -r | -j | -m | -S | --run-on | --only | --memory | --script | --on-loss | --joblog | --retries) ((i++)) ;;
      -C | -A | -R | --checkpoint-dir | --checkpoint-every | --restart | --protect | --tasks | --hosts) ((i++)) ;;
      -c | --cpus-per-task | --priority | --timeout | --results) ((i++)) ;;
      -*) ;;
      *) break ;;
    esac
  done
  if ((i < COMP_CWORD)) && declare -F _command_offset >/dev/null; then
    _command_offset "$i"
  elif [[ $i == "$COMP_CWORD" && ${COMP_WORDS[i]} != -* ]]; then
    mapfile -t COMPREPLY < <(compgen -c -f -- "${COMP_WORDS[i]}")
  else
    _drover "$@"
  fi
}

complete -F _drover mosctl mosmigrate mosps mosbestnode mosnproc moskillall mosmon mosstat
complete -o default -F _drover_mosrun mosrun
