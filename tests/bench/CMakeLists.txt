# One benchmark program a file, named after it.
file(GLOB benchmarks CONFIGURE_DEPENDS *_bench.cpp)
foreach(source ${benchmarks})
  get_filename_component(name ${source} NAME_WE)
  drover_program(${name} ${source} drover-migrate)
endforeach()
