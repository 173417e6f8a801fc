# The headers that nearly all tests include, compiled once.
add_library(test-headers OBJECT test_headers.cpp)
target_precompile_headers(test-headers PRIVATE <algorithm> <chrono> <filesystem> <functional> <map>
                          <string> <vector> <gmock/gmock.h> <gtest/gtest.h> <spdlog/spdlog.h>)

# One test program a file, named after it.
file(GLOB_RECURSE tests CONFIGURE_DEPENDS *_test.cpp)
foreach(source ${tests})
  get_filename_component(name ${source} NAME_WE)
  add_executable(${name} ${source})
  target_precompile_headers(${name} REUSE_FROM test-headers)
  if(name MATCHES "^moslab_")
    target_link_libraries(${name} PRIVATE moslab-parts)
  endif()
  if(name MATCHES "^(mosctl|mosmon|mosrun)_")
    target_link_libraries(${name} PRIVATE ${CMAKE_MATCH_1}-parts)
  endif()
  if(name STREQUAL "generic_netlink_test")
    target_link_libraries(${name} PRIVATE PkgConfig::NL)
  endif()
  if(name STREQUAL "mosrun_start_test")
    add_dependencies(${name} mosrun)
  endif()
  # Tests of one file share files, uids and counts of processes: one of them at a time.
  gtest_discover_tests(${name} DISCOVERY_TIMEOUT 60 PROPERTIES RESOURCE_LOCK ${name})
endforeach()

foreach(target test-headers ${tests})
  cmake_path(GET target STEM target)
  target_link_libraries(${target} PRIVATE drover-migrate drover-loadd tools-table GTest::gmock
                        GTest::gtest_main)
  target_compile_definitions(${target} PRIVATE DROVER_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
  # Compiles in two thirds of the time. What is tested is as optimized as ever.
  target_compile_options(${target} PRIVATE -O0 -g0)
  # Each is one file.
  set_target_properties(${target} PROPERTIES UNITY_BUILD OFF)
endforeach()
