file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.cpp)
file(GLOB_RECURSE protos CONFIGURE_DEPENDS *.proto)

# What mosrun needs, which starts with every job: options, and the client of the local socket. In
# drover-common they would share object files with what needs TLS and ZeroMQ.
set(client_sources config.cpp config_file.cpp cpu/features.cpp cpu/level.cpp foreign_words.cpp
  local/checkpoint_directory.cpp local/client.cpp local/socket.cpp)
list(TRANSFORM client_sources PREPEND ${CMAKE_CURRENT_SOURCE_DIR}/)
set(client_protos ${CMAKE_CURRENT_SOURCE_DIR}/local/local.proto
  ${CMAKE_CURRENT_SOURCE_DIR}/local/restart.proto)
list(REMOVE_ITEM sources ${client_sources})
list(REMOVE_ITEM protos ${client_protos})
add_library(drover-client STATIC ${client_sources})
protobuf_generate(TARGET drover-client LANGUAGE cpp PROTOS ${client_protos}
                  PROTOC_OUT_DIR ${CMAKE_BINARY_DIR}/common)
target_include_directories(drover-client PUBLIC ${CMAKE_BINARY_DIR} PRIVATE ${CMAKE_BINARY_DIR}/common)
# fmt has no static library. Not a plain -D, which clang-tidy would be given for all files.
set(DROVER_WITHOUT_LIBFMT -Wp,-DFMT_HEADER_ONLY CACHE INTERNAL "")
target_compile_options(drover-client PRIVATE ${DROVER_WITHOUT_LIBFMT})
# Its users choose between the static and the shared libraries of Boost and protobuf.
target_link_libraries(drover-client PRIVATE Boost::headers)
target_include_directories(drover-client SYSTEM PUBLIC ${Protobuf_INCLUDE_DIRS})

add_library(drover-common STATIC ${sources})
# Each of these has a Record, and the code that reads it, of its own.
set_source_files_properties(process/interrupted/interrupted_sleep.cpp process/injection/returning_call.cpp
  process/interrupted/short_transfer.cpp process/interrupted/timed_wait.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
# Only programs that use these load ZeroMQ, Prometheus and libnl.
set_source_files_properties(cluster/identity.cpp generic_netlink.cpp metrics.cpp net/control_bus.cpp
  PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
if(protos)
  protobuf_generate(TARGET drover-common LANGUAGE cpp PROTOS ${protos}
                    PROTOC_OUT_DIR ${CMAKE_BINARY_DIR}/common)
endif()
target_include_directories(drover-common PUBLIC ${CMAKE_BINARY_DIR} PRIVATE ${CMAKE_BINARY_DIR}/common)
target_link_libraries(drover-common PUBLIC drover-client OpenSSL::SSL OpenSSL::Crypto PkgConfig::ZMQ spdlog::spdlog
                      Boost::program_options protobuf::libprotobuf-lite nlohmann_json::nlohmann_json
                      prometheus-cpp::pull Threads::Threads PRIVATE PkgConfig::NL)
