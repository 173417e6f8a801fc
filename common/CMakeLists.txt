# What mosrun needs, which starts with every job: options, and the client of the local socket. In
# drover-common they would share object files with what needs TLS and ZeroMQ.
set(client config.cpp config_file.cpp crash_report.cpp cpu/features.cpp cpu/level.cpp foreign_words.cpp
  personal_files.cpp reason.cpp result.cpp local/checkpoint_directory.cpp local/client.cpp local/socket.cpp)
set(messages local/local.proto local/restart.proto local/vms.proto)
drover_library(drover-client FILES ${client} ${messages} PLAIN_HEADERS)
set_source_files_properties(${client} PROPERTIES UNITY_GROUP client)
target_compile_options(drover-client PRIVATE ${DROVER_WITHOUT_LIBFMT})
# Its users choose between the static and the shared libraries of Boost and protobuf.
target_link_libraries(drover-client PRIVATE Boost::headers PkgConfig::UTF8PROC)
target_include_directories(drover-client SYSTEM PUBLIC ${Protobuf_INCLUDE_DIRS})

add_custom_target(drover-build-id BYPRODUCTS build_id.cpp WORKING_DIRECTORY ${CMAKE_SOURCE_DIR}
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=${CMAKE_CURRENT_BINARY_DIR}/build_id.cpp -P common/build_id.cmake)
add_dependencies(drover-client drover-build-id)
target_sources(drover-client PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/build_id.cpp)
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/build_id.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

drover_library(drover-common EXCEPT ${client} ${messages})
# Each of these has a Record, and the code that reads it, of its own.
set_source_files_properties(process/interrupted/interrupted_sleep.cpp process/injection/returning_call.cpp
  process/interrupted/short_transfer.cpp process/interrupted/timed_wait.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
# Only programs that use these load ZeroMQ, Prometheus and libnl.
set_source_files_properties(cluster/identity.cpp generic_netlink.cpp metrics.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
set_source_files_properties(net/bus_sender.cpp net/bus_state.cpp net/control_bus.cpp PROPERTIES UNITY_GROUP bus)
target_link_libraries(drover-common PUBLIC drover-client OpenSSL::SSL OpenSSL::Crypto PkgConfig::ZMQ spdlog::spdlog
                      Boost::program_options protobuf::libprotobuf-lite nlohmann_json::nlohmann_json
                      prometheus-cpp::pull Threads::Threads PRIVATE PkgConfig::NL)
