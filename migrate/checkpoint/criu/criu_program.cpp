#include "migrate/checkpoint/criu/criu_program.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <sstream>

#include "common/durable_file.h"
#include "common/owned_fd.h"

namespace drover::checkpoint {
namespace {

std::string version_of(const std::string& program) {
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) < 0) return "";
  const OwnedFd reader(ends[0]);
  OwnedFd writer(ends[1]);
  std::string name = "criu";
  std::string no_configuration = "--no-default-config";
  std::string version = "--version";
  char* const arguments[] = {name.data(), no_configuration.data(), version.data(), nullptr};
  char* const environment[] = {nullptr};
  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  ::posix_spawn_file_actions_adddup2(&actions, writer.get(), STDOUT_FILENO);
  pid_t child = 0;
  const int failed =
      ::posix_spawn(&child, program.c_str(), &actions, nullptr, arguments, environment);
  ::posix_spawn_file_actions_destroy(&actions);
  if (failed != 0) return "";
  writer.reset();
  ::waitpid(child, nullptr, 0);
  std::array<char, 256> text{};
  const ssize_t size = ::read(reader.get(), text.data(), text.size());
  return {text.data(), static_cast<std::size_t>(size > 0 ? size : 0)};
}

bool is_at_least(std::string_view version_text, std::array<int, 3> least) {
  std::istringstream text{std::string(version_text)};
  std::string label;
  std::array<int, 3> version{};
  char dot = 0;
  text >> label >> version[0] >> dot >> version[1];
  if (text.peek() == '.') text >> dot >> version[2];
  return label == "Version:" && version >= least;
}

}  // namespace

bool is_recent_criu(std::string_view version_text) { return is_at_least(version_text, {4, 1, 1}); }

bool keeps_guard_regions(const std::string& program) {
  return is_at_least(version_of(program), {4, 2, 0});
}

Result<std::string> CriuProgram::find() {
  for (const std::string& directory :
       {std::string("/usr/local/sbin"), std::string("/usr/sbin"), own_directory_}) {
    const std::string program = directory + "/criu";
    if (::access(program.c_str(), X_OK) != 0) continue;
    const auto [known, is_new] = recent_.try_emplace(program + file_stamp(program));
    if (is_new) known->second = is_recent_criu(version_of(program));
    if (known->second) return program;
  }
  return refusal(
      "checkpoints need CRIU 4.1.1 or later: install the package criu, or on Debian 12 run "
      "Drover's tools/setup");
}

}  // namespace drover::checkpoint
