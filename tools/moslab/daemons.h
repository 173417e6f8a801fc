// The Drover cluster inside a lab: keys, the signed membership list, configuration, daemons.
#pragma once

#include "common/result.h"
#include "tools/moslab/lab.h"

namespace drover::moslab {

/// Makes every node's keys and configuration, founds a cluster on n1 and gives all nodes its
/// signed membership list.
Status found_cluster(const Lab& lab);

/// Starts migrated and, if the lab has it, loadd on a node; their logs are in /var/log/drover
/// there.
Status start_daemons(const Lab& lab, int index);

/// Waits until these take commands. The error quotes the log.
Status await_daemons(const Lab& lab, int index);

/// Waits until a node's loadd, if the lab has it, has joined the cluster. One that has started
/// before its migrated refuses requests until its next try.
Status await_joined(const Lab& lab, int index);

/// Whether a daemon of a node, migrated or loadd, takes commands now.
bool daemon_answers(const Lab& lab, int index, const std::string& daemon);

}  // namespace drover::moslab
