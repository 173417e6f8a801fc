# Tells GNU parallel in a wide job the cluster's CPUs (see start.c). Its options and its configuration still decide how
# many jobs it runs for each.
package DroverWide;
use strict;

$ENV{PERL5OPT} =~ s/-I\Q$ENV{DROVER_WIDE_DIR}\E -MDroverWide ?//;
delete $ENV{PERL5OPT} if $ENV{PERL5OPT} eq "";

INIT {
  my $count = $ENV{DROVER_WIDE};
  no warnings;
  *SSHLogin::socket_core_thread = sub () { +{sockets => 1, cores => $count, threads => $count, active => $count} };
}

1;
