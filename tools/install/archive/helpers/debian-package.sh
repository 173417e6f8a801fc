#!/bin/bash
# The Debian package that an installation replaces.
# shellcheck disable=SC2154 # steps.sh sets the variables

# Also if only its configuration and scripts are left.
has_package() { dpkg-query -W -f '${db:Status-Abbrev}' drover 2>/dev/null | grep -q '^.[^n]'; }
package_version() { dpkg-query -W -f '${db:Status-Abbrev}${Version}\n' drover 2>/dev/null | sed -n 's/^.i //p'; }

# Its removal would stop the node, and a later purge would delete the keys. So it is first upgraded to an empty
# package, which has no scripts.
replace_package() (
  trap '' HUP INT TERM
  empty=$(mktemp -d) && trap 'rm -rf "$empty"' EXIT && mkdir -p "$empty/root/DEBIAN" || exit
  printf '%s\n' "Package: drover" "Version: $version" "Architecture: all" "Maintainer: none" \
    "Description: replaced by $base" >"$empty/root/DEBIAN/control"
  dpkg-deb --build "$empty/root" "$empty/drover.deb" && dpkg --install "$empty/drover.deb" || exit
  # The purge deletes the configuration file.
  [ ! -e $config ] || ln -f $config $config.kept || exit
  dpkg --purge drover
  restore_config
  switch_to "$version"
)

restore_config() {
  if [ -e $config.kept ] && [ ! -e $config ]; then mv $config.kept $config && sync -f $config; else rm -f $config.kept; fi
}
