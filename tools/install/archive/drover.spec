# The tree of the self-contained archive as an RPM, for tools/package. Its own script installs and removes it.
# The script makes a copy, because rpm would delete an earlier version while jobs still use it.
%global tree /opt/drover/rpm
%global _rpmfilename %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm
%global _binary_payload w3.zstdio
# The files are finished, and the links would clash with those of the system's libraries.
%global __os_install_post %{nil}
%global _build_id_links none

Name: drover
Version: %{drover_version}
Release: %{drover_release}
Summary: Transparent process migration for small Linux clusters
License: Apache-2.0 AND GPL-2.0-only AND LicenseRef-bundled
ExclusiveArch: x86_64
AutoReqProv: no
Requires: bash coreutils findutils grep sed systemd util-linux

%description
A program started with mosrun can move to any other node and back while it runs,
without being installed there. No service is started until the node belongs to a
cluster. The bundled libraries and their licenses are listed in
/opt/drover/current/LIBRARIES.

%install
mkdir -p "%{buildroot}/opt/drover"
cp -a "%{_rpmdir}/drover-%{version}-%{release}" "%{buildroot}%{tree}"

# Only by then are the files of an earlier version gone.
%posttrans
%{tree}/install

%preun
if [ "$1" = 0 ]; then DROVER_IN_RPM=1 %{tree}/install --remove; fi

%files
%defattr(-, root, root)
%dir /opt/drover
%{tree}
