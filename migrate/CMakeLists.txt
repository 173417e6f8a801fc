drover_library(drover-migrate OPTIMIZED image journal)
# These read all of a program's code while it stands still. Without vector code that takes 15 times as long.
set_source_files_properties(guest/code/random_sites.cpp guest/code/rseq_sections.cpp
                            PROPERTIES COMPILE_OPTIONS "${DROVER_OPTIMIZED}")
target_link_libraries(drover-migrate PUBLIC drover-remote-syscall PkgConfig::ZSTD PkgConfig::SQLITE)

file(GLOB_RECURSE mains CONFIGURE_DEPENDS *_main.cpp)
foreach(main ${mains})
  string(REGEX REPLACE ".*/|_main.cpp" "" name ${main})
  drover_program(${name} ${main} drover-migrate)
endforeach()

# Named before the shared libraries, the static ones make those unneeded. OpenSSL stays shared, to get
# the distribution's fixes.
foreach(name deputy guest seccomp-reader process-holder taskd task-agent task-host)
  target_link_libraries(${name} PRIVATE drover-remote-syscall drover-common drover-client ${DROVER_STATIC_LIBRARIES})
endforeach()
