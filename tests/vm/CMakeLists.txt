# What tests/vm runs in virtual machines besides the programs of the cluster tests.
file(GLOB sources CONFIGURE_DEPENDS programs/*.c)
foreach(source ${sources})
  cmake_path(GET source STEM name)
  add_executable(vm_${name} ${source})
  set_target_properties(vm_${name} PROPERTIES
    OUTPUT_NAME ${name}
    RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/vm-programs)
  # Some programs run on systems without libnl, and not every compiler drops unused libraries.
  target_link_options(vm_${name} PRIVATE LINKER:--as-needed)
  target_link_libraries(vm_${name} PRIVATE PkgConfig::NL)
endforeach()
