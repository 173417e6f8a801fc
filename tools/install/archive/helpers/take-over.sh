#!/bin/bash
# Taking a node from another cluster. It keeps its own keys, settings and history.
# shellcheck disable=SC2154,SC2034 # steps.sh sets and reads the variables

cluster_files=(/etc/drover/{members,admin.pub} /var/lib/drover/members.serial)

# may_be_member ADMIN-KEY-LINE: whether it trusts that administrator, or none yet.
may_be_member() { [ ! -e /etc/drover/admin.pub ] || grep -qF -- "$1" /etc/drover/admin.pub; }

# Drains and stops the node, and sets the files of its cluster aside until `commit`.
leave_cluster() {
  local file
  [ ! -e $admin_key ] ||
    fail "it has its cluster's administrator's key: run $base/current/install --purge there" || return 1
  ! is_set 'members|admin-key|state-dir' || fail "$config moves its files: uninstall it there" || return 1
  "$base/$version/libexec/drover/stop-node" || return 1
  # Without a list the daemons cannot be restarted.
  has_left=yes stopped=("${was_active[@]}") was_active=()
  for file in "${cluster_files[@]}"; do
    rm -f "$file.former"
    [ ! -e "$file" ] || mv "$file" "$file.former" || return 1
  done
}

forget_former_cluster() {
  rm -f "${cluster_files[@]/%/.former}"
  start_stopped || true
}

rejoin_former_cluster() {
  local file
  for file in "${cluster_files[@]}"; do
    if [ -e "$file.former" ]; then mv -f "$file.former" "$file" || return 1; fi
  done
  start_stopped
}

start_stopped() { [ ${#stopped[@]} = 0 ] || systemctl start "${stopped[@]}"; }
