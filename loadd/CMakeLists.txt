drover_library(drover-loadd)
target_link_libraries(drover-loadd PUBLIC drover-common drover-kernel-accounting PRIVATE PkgConfig::NL)
drover_program(loadd loadd_main.cpp drover-loadd)
