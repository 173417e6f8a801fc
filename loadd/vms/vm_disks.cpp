#include "loadd/vms/vm_disks.h"

#include <boost/property_tree/ptree.hpp>
#include <boost/property_tree/xml_parser.hpp>
#include <sstream>

namespace drover {
namespace {

using XmlElement = boost::property_tree::ptree;

/// udev makes these names of an identifier that no other device in the world has.
constexpr std::string_view kWorldWideNames = "/dev/disk/by-id/wwn-";

std::string xml_attribute(const XmlElement& element, const std::string& name) {
  return element.get("<xmlattr>." + name, "");
}

/// A socket or a loopback address leads to another server on each host.
bool is_on_server(const XmlElement& source) {
  for (const auto& [tag, host] : source) {
    if (tag != "host") continue;
    const std::string name = xml_attribute(host, "name");
    if (name.empty() || name.starts_with("localhost") || name.starts_with("127.") || name == "::1")
      return false;
  }
  return source.count("host") > 0;
}

/// Empty for a drive without a medium.
std::string disk_name(const std::string& type, const XmlElement& source) {
  if (const std::string volume = xml_attribute(source, "volume"); !volume.empty())
    return xml_attribute(source, "pool") + "/" + volume;
  for (const char* attribute : {"file", "dev", "dir", "path", "socket", "name"})
    if (std::string name = xml_attribute(source, attribute); !name.empty()) return name;
  if (type == "network") return xml_attribute(source, "protocol");
  return type == "file" || type == "block" || type == "volume" ? "" : type;
}

Status check_storage(const XmlElement& storage, const VmSettings& settings) {
  const auto source = storage.get_child_optional("source");
  if (!source) return {};
  const std::string type = xml_attribute(storage, "type");
  const std::string name = disk_name(type, *source);
  if (!name.empty() && !name.starts_with(kWorldWideNames) && !settings.shares(name) &&
      !(type == "network" && is_on_server(*source)))
    return refusal("its disk " + name + " is not known to be shared: see vm-shared-disk");
  for (const char* path : {"source.dataStore", "backingStore"})
    if (const auto below = storage.get_child_optional(path))
      DROVER_CHECK(check_storage(*below, settings));
  return {};
}

}  // namespace

Status check_vm_disks(const std::string& domain_xml, const VmSettings& settings) {
  XmlElement document;
  try {
    std::istringstream text(domain_xml);
    boost::property_tree::read_xml(text, document);
    for (const auto& [tag, device] : document.get_child("domain.devices"))
      if (tag == "disk" || tag == "filesystem") DROVER_CHECK(check_storage(device, settings));
  } catch (const boost::property_tree::ptree_error& error) {
    return malformed(std::string("its disks cannot be listed: ") + error.what());
  }
  return {};
}

}  // namespace drover
