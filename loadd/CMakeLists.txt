file(GLOB with_libvirt CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} vmbalanced/*.cpp)
# Nodes compare what sensors/speed.cpp measures, and with -O1 that is a fifth less. So it needs -O2.
drover_library(drover-loadd EXCEPT ${with_libvirt})
# <linux/tcp.h> clashes with the <netinet/tcp.h> that libnl includes.
set_source_files_properties(sensors/tcp_links.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
target_link_libraries(drover-loadd PUBLIC drover-common drover-kernel-accounting PRIVATE PkgConfig::NL)
# In "condition ? quantity : 0" the quantity would silently become an int (placement/quantities.h).
target_compile_options(drover-loadd PRIVATE -Wfloat-conversion)
drover_program(loadd loadd_main.cpp drover-loadd)

# Optional, and the only program that links libvirt.
pkg_check_modules(LIBVIRT IMPORTED_TARGET libvirt>=5.6)
if(LIBVIRT_FOUND)
  add_compile_options(${DROVER_LESS_OPTIMIZED})
  drover_library(vmbalanced-parts FOLDER vmbalanced)
  target_link_libraries(vmbalanced-parts PUBLIC drover-loadd PkgConfig::LIBVIRT)
  drover_program(vmbalanced vmbalanced/main.cpp vmbalanced-parts)
endif()
