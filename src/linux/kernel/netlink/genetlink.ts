import { attribute, attributes } from "./attributes.ts";
import type { NetlinkMessage, NetlinkRequest } from "./message.ts";
import type { NetlinkSocket } from "./socket.ts";
import { padding, struct, text, u8, u16, u32 } from "./wire.ts";

/** struct genlmsghdr (include/uapi/linux/genetlink.h), the header of every generic netlink message. */
export const genlmsghdr = struct({ command: u8, version: u8, reserved: padding(2) });

/** GENL_ID_CTRL (include/uapi/linux/genetlink.h): the control family, used to look up other families. */
const controlFamily = 0x10;
const CTRL_CMD_NEWFAMILY = 1;
const CTRL_CMD_GETFAMILY = 3;

/** CTRL_ATTR_* from include/uapi/linux/genetlink.h. */
const controlAttributes = attributes({ id: attribute(1, u16), name: attribute(2, text) });

/** Builds a CTRL_CMD_GETFAMILY request, which fails with ENOENT if the family doesn't exist. */
export function getFamily(name: string): NetlinkRequest {
  return {
    type: controlFamily,
    flags: 0,
    call: "CTRL_CMD_GETFAMILY",
    object: `generic netlink family ${name}`,
    body(writer) {
      genlmsghdr.write(writer, { command: CTRL_CMD_GETFAMILY, version: 0 });
      controlAttributes.write(writer, { name });
    },
  };
}

/**
 * Resolves a generic netlink family name, such as `nl80211`, to its message type. The kernel loads the module
 * if needed. Returns undefined if the family is unavailable. Throws KernelError.
 */
export function familyId(socket: NetlinkSocket, name: string): number | undefined {
  return socket.get(getFamily(name), decodeFamily, ["ENOENT"]);
}

function decodeFamily({ type, payload }: NetlinkMessage): number | undefined {
  if (type !== controlFamily || genlmsghdr.read(payload).command !== CTRL_CMD_NEWFAMILY) return undefined;
  return controlAttributes.read(payload.subarray(genlmsghdr.size)).id;
}

/** Constants from include/uapi/linux/nl80211.h. */
const NL80211_CMD_GET_INTERFACE = 5;
const NL80211_CMD_NEW_INTERFACE = 7;
const NL80211_IFTYPE_STATION = 2;
const NL80211_IFTYPE_AP = 3;

/** NL80211_ATTR_* from include/uapi/linux/nl80211.h. */
const interfaceAttributes = attributes({
  index: attribute(3, u32),
  type: attribute(5, u32),
  fourAddress: attribute(83, u8),
});

export interface WirelessInterface {
  /** Operating mode. A `station` is a client of an access point. */
  readonly role: "station" | "access point" | "other";
  /** Whether 4addr (WDS) mode is on. Without it, a station can't forward frames for other hosts. */
  readonly fourAddress: boolean;
}

/**
 * Looks up a wireless interface by link index. Returns undefined if the link isn't wireless or the kernel has
 * no nl80211. `socket` must be a generic netlink socket. Throws KernelError.
 */
export function wirelessInterface(socket: NetlinkSocket, index: number): WirelessInterface | undefined {
  const type = familyId(socket, "nl80211");
  if (type === undefined) return undefined;
  const request = {
    type,
    flags: 0,
    call: "NL80211_CMD_GET_INTERFACE",
    object: `link ${index}`,
    body(writer: Parameters<typeof genlmsghdr.write>[0]) {
      genlmsghdr.write(writer, { command: NL80211_CMD_GET_INTERFACE, version: 0 });
      interfaceAttributes.write(writer, { index });
    },
  };
  // EINVAL: the link exists but is not wireless.
  return socket.get(request, (message) => decodeInterface(type, message), ["ENODEV", "EINVAL"]);
}

function decodeInterface(family: number, { type, payload }: NetlinkMessage): WirelessInterface | undefined {
  if (type !== family || genlmsghdr.read(payload).command !== NL80211_CMD_NEW_INTERFACE) return undefined;
  const found = interfaceAttributes.read(payload.subarray(genlmsghdr.size));
  return { role: roleOf(found.type), fourAddress: found.fourAddress === 1 };
}

function roleOf(type: number | undefined): WirelessInterface["role"] {
  if (type === NL80211_IFTYPE_STATION) return "station";
  return type === NL80211_IFTYPE_AP ? "access point" : "other";
}
