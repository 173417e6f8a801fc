# The programs' main functions are NAME_main.cpp; everything else is the library.
file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.cpp)
file(GLOB_RECURSE mains CONFIGURE_DEPENDS *_main.cpp)
list(REMOVE_ITEM sources ${mains})
file(GLOB_RECURSE protos CONFIGURE_DEPENDS *.proto)

add_library(drover-migrate STATIC ${sources})
# No object file has parts of two folders, so that a deputy links nothing of what migrated needs.
set_target_properties(drover-migrate PROPERTIES UNITY_BUILD_MODE GROUP)
set(count 0)
foreach(source ${sources})
  cmake_path(GET source PARENT_PATH folder)
  cmake_path(GET folder FILENAME folder)
  math(EXPR count "${count} + 1")
  math(EXPR batch "${count} / 12")
  set_source_files_properties(${source} PROPERTIES UNITY_GROUP ${folder}_${batch})
endforeach()
protobuf_generate(TARGET drover-migrate LANGUAGE cpp PROTOS ${protos}
                  PROTOC_OUT_DIR ${CMAKE_BINARY_DIR}/migrate)
target_include_directories(drover-migrate PUBLIC ${CMAKE_BINARY_DIR} PRIVATE ${CMAKE_BINARY_DIR}/migrate)
target_link_libraries(drover-migrate PUBLIC drover-remote-syscall PkgConfig::ZSTD SQLite::SQLite3)

foreach(main ${mains})
  get_filename_component(name ${main} NAME)
  string(REPLACE "_main.cpp" "" name ${name})
  add_executable(${name} ${main})
  target_link_libraries(${name} PRIVATE drover-migrate)
  # A deputy and a guest start with every move, and each library takes them half a millisecond.
  target_link_options(${name} PRIVATE LINKER:--as-needed)
endforeach()

# So these two are linked in, as for mosrun. Named before the shared ones, they make those unneeded.
# OpenSSL stays shared, to get the distribution's fixes.
find_library(STATIC_PROTOBUF_LITE libprotobuf-lite.a)
find_library(STATIC_PROGRAM_OPTIONS libboost_program_options.a)
if(STATIC_PROTOBUF_LITE AND STATIC_PROGRAM_OPTIONS AND Protobuf_VERSION VERSION_LESS 3.22
   AND NOT DROVER_SANITIZE AND NOT DROVER_FUZZ)
  foreach(name deputy guest)
    target_link_libraries(${name} PRIVATE drover-remote-syscall drover-common drover-client
                          ${STATIC_PROTOBUF_LITE} ${STATIC_PROGRAM_OPTIONS})
  endforeach()
endif()
