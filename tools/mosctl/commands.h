// The commands of mosctl, by subject. Each gets the options as parsed, its own name first among the
// operands, of which there are as many as main.cpp's table says; prints what there is to print, and
// gives the error that mosctl ends with.
#pragma once

#include <chrono>
#include <map>
#include <string>
#include <vector>

#include "common/config.h"
#include "common/local/client.h"
#include "common/result.h"

namespace drover::mosctl {

// Who belongs to the cluster (cluster.cpp, nodes.cpp).
Status print_key(const Options& options);
Status init(const Options& options);
Status add(const Options& options);
Status revoke(const Options& options);
Status print_nodes(const Options& options);

// What is wrong with this node, and between it and the others (check.cpp).
Status check(const Options& options);

// Shows that work spreads (demo.cpp).
Status demo(const Options& options);

// Signing a node in from afar (invite.cpp, join.cpp).
Status invite(const Options& options);
Status join(const Options& options);

// A personal cluster (borrow.cpp).
Status borrow_hosts(const Options& options);
Status release_hosts(const Options& options);

// Installing, upgrading and removing nodes through ssh (deploy/).
Status deploy(const Options& options);

// What this node, or those that are named, do (status.cpp, policy.cpp).
Status print_status(const Options& options);
Status stay(const Options& options);
Status nostay(const Options& options);
Status spare(const Options& options);
Status nospare(const Options& options);
Status block(const Options& options);
Status noblock(const Options& options);
Status expel(const Options& options);
Status pause_guests(const Options& options);
Status resume_guests(const Options& options);
Status bring(const Options& options);
Status drain(const Options& options);
Status reopen(const Options& options);
Status lock(const Options& options);
Status unlock(const Options& options);
Status debug(const Options& options);
Status nodebug(const Options& options);
Status unfence(const Options& options);

// Jobs with mosrun -C (checkpoint.cpp).
Status checkpoint(const Options& options);

// Lines of mosrun -S (cancel.cpp).
Status cancel(const Options& options);

// What loadd goes by (tune.cpp, explain.cpp).
Status speed(const Options& options);
Status tune(const Options& options);
Status explain(const Options& options);

/// Asks this node's `daemon` what has an answer of one message.
Result<local::Reply> ask(const Options& options, const char* daemon, const local::Request& request,
                         std::chrono::milliseconds patience = LocalClient::kPatience);

/// The nodes as this node's loadd knows them, in one or several replies.
Result<std::vector<local::Reply>> ask_nodes(const Options& options);
/// The same by their names.
using Healths = std::map<std::string, local::Node>;
Result<Healths> ask_healths(const Options& options);
/// Of its migrated.
Result<local::NodeStatus> ask_status(const Options& options);

}  // namespace drover::mosctl
