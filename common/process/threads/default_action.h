#pragma once

namespace drover {

/// What the kernel does with a signal whose action is SIG_DFL (signal(7)).
enum class DefaultAction { kTerminate, kCore, kStop, kIgnore };
DefaultAction default_action(int signal);

}  // namespace drover
