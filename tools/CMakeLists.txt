# What several tools print with.
file(GLOB shared CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.cpp)
list(FILTER shared EXCLUDE REGEX "^mos")
drover_library(tools-table FILES ${shared})
target_link_libraries(tools-table PUBLIC drover-common)

file(GLOB tools CONFIGURE_DEPENDS mos*.cpp)
foreach(source ${tools})
  cmake_path(GET source STEM name)
  drover_program(${name} ${source} drover-migrate tools-table)
endforeach()

# Personal clusters.
set(bootstrap ${CMAKE_CURRENT_SOURCE_DIR}/borrow/bootstrap.sh)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${bootstrap})
file(READ ${bootstrap} bootstrap)
file(CONFIGURE OUTPUT borrow/bootstrap_text.h @ONLY
     CONTENT "#pragma once\ninline constexpr char kBootstrapText[] = R\"script(@bootstrap@)script\";\n")
drover_library(borrow-parts FOLDER borrow)
target_link_libraries(borrow-parts PUBLIC drover-migrate tools-table)
drover_program(borrowd borrow/borrowd_main.cpp borrow-parts)
drover_program(job-parent borrow/job-parent_main.cpp borrow-parts mosrun-parts)

# A program of several files has a folder, and its parts are a library for the unit tests.
foreach(name mosctl moslab mosmon)
  drover_library(${name}-parts FOLDER ${name})
  drover_program(${name} ${name}/main.cpp ${name}-parts)
endforeach()
target_link_libraries(mosctl-parts PUBLIC borrow-parts)
target_link_libraries(moslab-parts PUBLIC drover-common)
list(JOIN DROVER_CAPABILITIES "," capabilities)
target_compile_definitions(moslab-parts PRIVATE DROVER_CAPABILITIES=${capabilities})
target_link_libraries(mosmon-parts PUBLIC drover-migrate tools-table PRIVATE PkgConfig::NCURSES)

# mosrun starts with every job, and loading libraries would be most of its time: it loads only libc.
drover_library(mosrun-parts FOLDER mosrun PLAIN_HEADERS)
target_link_libraries(mosrun-parts PUBLIC drover-client)
target_compile_options(mosrun-parts PRIVATE ${DROVER_WITHOUT_LIBFMT})
drover_program(mosrun mosrun/main.cpp mosrun-parts drover-client ${DROVER_STATIC_LIBRARIES}
               protobuf::libprotobuf-lite Boost::program_options fmt::fmt)
add_subdirectory(wide)
if(DROVER_STATIC_LIBRARIES)
  target_link_options(mosrun PRIVATE -static-libstdc++ -static-libgcc)
endif()
