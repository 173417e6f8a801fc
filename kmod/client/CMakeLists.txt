# The module itself is built for a kernel, by its own Makefile.
drover_library(drover-kernel-accounting)
target_link_libraries(drover-kernel-accounting PUBLIC drover-common PRIVATE PkgConfig::NL)
