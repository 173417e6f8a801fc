// The options are those of each interpreter's manual page that take the next word as their value.
#include "common/placement/script_key.h"

#include <algorithm>

#include "common/placement/program_key.h"
#include "common/text.h"

namespace drover {
namespace {

struct Interpreter {
  std::string_view name;
  std::string_view options_with_value;
};

constexpr std::string_view kOfShells = "-o -O", kOfAwk = "-F -v", kOfPython = "-W -X";
constexpr Interpreter kInterpreters[] = {
    {"python", kOfPython},
    {"pypy", kOfPython},
    {"perl", "-I"},
    {"ruby", "-I -r -C"},
    {"node", "-r --require --import"},
    {"nodejs", "-r --require --import"},
    {"java", "-cp -classpath --class-path -p --module-path --add-opens --add-modules"},
    {"php", "-c -d"},
    {"lua", "-l"},
    {"luajit", "-l"},
    {"julia", "-t -p -J -L"},
    {"R", ""},
    {"tclsh", ""},
    {"sh", kOfShells},
    {"dash", kOfShells},
    {"bash", kOfShells},
    {"zsh", kOfShells},
    {"awk", kOfAwk},
    {"gawk", kOfAwk},
    {"mawk", kOfAwk}};

const Interpreter* interpreter_named(std::string_view name) {
  name = name.substr(0, name.find_first_of("0123456789"));
  const auto* const found = std::ranges::find(kInterpreters, name, &Interpreter::name);
  return found == std::end(kInterpreters) ? nullptr : found;
}

std::string first_operand(const Interpreter& interpreter, std::span<const std::string> arguments) {
  const auto with_value = split_words(interpreter.options_with_value);
  for (std::size_t i = 1; i < arguments.size(); ++i) {
    const std::string& word = arguments[i];
    // Rscript names its script so.
    if (!word.starts_with('-') || word.starts_with("--file=")) return word;
    if (std::ranges::count(with_value, word) > 0) ++i;
  }
  return "";
}

}  // namespace

bool is_interpreter(std::string_view name) { return interpreter_named(name) != nullptr; }

std::uint64_t script_key(std::string_view name, std::span<const std::string> arguments) {
  const Interpreter* const interpreter = interpreter_named(name);
  if (interpreter == nullptr || arguments.empty()) return 0;
  return ProgramKey::of(0, "", first_operand(*interpreter, arguments)).command | 1;
}

}  // namespace drover
