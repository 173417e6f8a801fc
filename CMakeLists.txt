cmake_minimum_required(VERSION 4.4)
cmake_host_system_information(RESULT machine QUERY OS_PLATFORM)
if(NOT machine STREQUAL "x86_64")
  message(FATAL_ERROR "Drover runs only on x86-64, and this machine is ${machine}")
endif()
project(drover VERSION 2.0.0 LANGUAGES CXX C ASM)

if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 16)
  message(FATAL_ERROR "Drover needs GCC 16 or later, and ${CMAKE_CXX_COMPILER} is ${CMAKE_CXX_COMPILER_VERSION}")
endif()
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
# Drover has no modules, and CMake leaves a source that it scans for them out of a unity build.
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
# Without absolute paths in the files that CMake writes, ccache finds what another clone has compiled.
set(CMAKE_UNITY_BUILD_RELOCATABLE ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)

# The sanitizers of the asan and tsan presets: "address,undefined" or "thread".
set(DROVER_SANITIZE "" CACHE STRING "value for -fsanitize, or empty")
option(DROVER_FUZZ "build the libFuzzer targets (needs clang++)" OFF)
option(DROVER_WERROR "warnings are errors with every compiler, not only with GCC 16 on Debian 12" OFF)

add_compile_options(-Wall -Wextra)
# Each compiler, and each distribution's defaults for it, has warnings of its own, which are not to stop a
# user's build. CI's is known to have none.
cmake_host_system_information(RESULT distribution QUERY DISTRIB_ID DISTRIB_VERSION_ID)
if(DROVER_WERROR OR DROVER_FUZZ OR
   "${distribution} ${CMAKE_CXX_COMPILER_ID} ${CMAKE_CXX_COMPILER_VERSION}" MATCHES "^debian;12 GNU 16[.]")
  add_compile_options(-Werror)
endif()
add_compile_definitions(_GNU_SOURCE DROVER_VERSION="${PROJECT_VERSION}")
if(CMAKE_UNITY_BUILD)
  # gcc takes what is included for a header, whose types may not have parts that only one file knows.
  add_compile_options($<$<COMPILE_LANG_AND_ID:CXX,GNU>:-Wno-subobject-linkage>)
endif()
include_directories(${CMAKE_SOURCE_DIR})
# An object file holds a whole folder, of which a program is to carry only what it calls.
add_compile_options($<$<COMPILE_LANGUAGE:CXX>:-ffunction-sections>)
add_link_options($<$<LINK_LANGUAGE:CXX>:LINKER:--as-needed$<COMMA>--gc-sections>)
# Hardening, as by Debian's dpkg-buildflags(1) with hardening=+all. It is for C++ and tools/wide: the tests'
# programs in C stand for any user's. Fortification needs an optimizer, and hides calls from the sanitizers.
set(DROVER_HARDENING -fstack-protector-strong -fstack-clash-protection -fcf-protection -Werror=format-security)
if(CMAKE_BUILD_TYPE MATCHES "Rel" AND NOT DROVER_SANITIZE AND NOT DROVER_FUZZ AND
   NOT "${CMAKE_C_FLAGS} ${CMAKE_CXX_FLAGS}" MATCHES "_FORTIFY_SOURCE")
  # With -Wp,-U ccache would not keep the precompiled header, and so nothing that is compiled behind it.
  # As a group, the two options stay in their order, and a later -U is not dropped as a duplicate.
  list(APPEND DROVER_HARDENING "SHELL:-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2")
endif()
set(DROVER_HARDENED_LINK -Wl,-z,relro,-z,now,-z,noexecstack,--build-id)
add_compile_options("$<$<COMPILE_LANGUAGE:CXX>:-fPIE;${DROVER_HARDENING}>")
add_link_options("$<$<LINK_LANGUAGE:CXX>:-pie;${DROVER_HARDENED_LINK}>")
if(DROVER_SANITIZE)
  # gcc warns wrongly of what the sanitizers' own code leaves uninitialized.
  add_compile_options(-fsanitize=${DROVER_SANITIZE} -fno-omit-frame-pointer -Wno-maybe-uninitialized)
  if(DROVER_SANITIZE MATCHES "undefined")
    # It looks at objects through a pipe, which a guest may not make, and then says that they are none.
    add_compile_options(-fno-sanitize=vptr)
    # AddressSanitizer would guard each record of UBSan as a global variable. That makes the programs' data four
    # times as large, and too much to copy to a borrowed host in time. UBSan checks the bounds of arrays itself.
    add_compile_options($<$<CXX_COMPILER_ID:GNU>:--param=asan-globals=0>)
  endif()
  # Compiles in half the time of -O2 -g; the reports name functions and lines all the same.
  add_compile_options(-O1 -g1)
  add_link_options(-fsanitize=${DROVER_SANITIZE})
endif()
if(DROVER_FUZZ)
  if(NOT CMAKE_CXX_COMPILER_ID MATCHES "Clang")
    message(FATAL_ERROR "DROVER_FUZZ: libFuzzer needs clang: -DCMAKE_CXX_COMPILER=clang++-22")
  endif()
  # The libraries too: the fuzzer finds its way by what it sees of them. An undefined behaviour
  # found is a crash, so that the fuzzer keeps the input.
  add_compile_options(-fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=undefined
                      -fno-omit-frame-pointer -O1 -g1)
  add_link_options(-fsanitize=address,undefined)
endif()

find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
find_package(OpenSSL 3 REQUIRED)
find_package(Boost CONFIG REQUIRED COMPONENTS program_options)
find_package(Protobuf REQUIRED)
find_package(spdlog REQUIRED)
find_package(nlohmann_json REQUIRED)
find_package(GTest REQUIRED)
find_package(prometheus-cpp REQUIRED)
find_package(Zydis 4 REQUIRED)
pkg_check_modules(SQLITE REQUIRED IMPORTED_TARGET sqlite3)
pkg_check_modules(ZMQ REQUIRED IMPORTED_TARGET libzmq)
# Its flags for Kerberos, which its header does not need, are read differently from the cache: the
# second configuration would compile everything again.
set_target_properties(PkgConfig::ZMQ PROPERTIES INTERFACE_COMPILE_OPTIONS ""
                      INTERFACE_INCLUDE_DIRECTORIES "${ZMQ_INCLUDEDIR}")
pkg_check_modules(NL REQUIRED IMPORTED_TARGET libnl-genl-3.0)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
pkg_check_modules(UTF8PROC REQUIRED IMPORTED_TARGET libutf8proc)
pkg_check_modules(XXHASH REQUIRED libxxhash>=0.8)  # only its header
pkg_check_modules(NCURSES REQUIRED IMPORTED_TARGET ncursesw)
# _GNU_SOURCE implies its macros, with which the precompiled header would not be used.
set_target_properties(PkgConfig::NCURSES PROPERTIES INTERFACE_COMPILE_OPTIONS "")

# All that migrated and its children may have, under systemd and in a lab. CAP_SYS_TIME is for the
# offsets of the tasks' time namespace (time_namespaces(7)).
set(DROVER_CAPABILITIES
    CAP_SYS_PTRACE CAP_SYS_ADMIN CAP_DAC_OVERRIDE CAP_DAC_READ_SEARCH CAP_KILL CAP_SETUID CAP_SETGID CAP_SETPCAP
    CAP_SETFCAP CAP_CHOWN CAP_SYS_CHROOT CAP_SYS_NICE CAP_SYS_RESOURCE CAP_SYS_TIME CAP_CHECKPOINT_RESTORE)

enable_testing()
include(GoogleTest)
include(common/build.cmake)

add_subdirectory(common)
add_subdirectory(kmod/client)
add_subdirectory(remote-syscall)
add_subdirectory(loadd)
add_subdirectory(migrate)
add_subdirectory(tools)
add_subdirectory(tests)
add_subdirectory(tools/install)
