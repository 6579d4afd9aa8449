import { randomBytes } from "node:crypto";
import type { FoundObject, Operation, OpResult } from "../kernel.ts";
import { isKernelError, KernelError } from "../kernel-error.ts";
import { wireguardMark } from "../marks.ts";
import type { NetlinkSocket } from "../netlink/socket.ts";
import {
  getWireguard,
  setWireguard,
  WGPEER_F_REMOVE_ME,
  WGPEER_F_UPDATE_ONLY,
  type WireguardChange,
  wireguardFamily,
} from "../netlink/wireguard.ts";
import type {
  NetnsRef,
  WireguardDeviceObject,
  WireguardPeerObject,
  WireguardRouteObject,
} from "../objects.ts";

type WireguardObject = WireguardDeviceObject | WireguardPeerObject | WireguardRouteObject;

/** An operation that is applied over WireGuard's generic netlink family. */
export type WireguardOperation = Operation & { readonly object: WireguardObject };

/** Keepalive interval. NAT mappings often expire after 30 s (https://www.wireguard.com/quickstart/). */
const keepaliveSeconds = 25;
const ENODEV = 19;

/** Returns the device, peer and route objects of a weft WireGuard link. Throws KernelError. */
export function wireguardObjects(
  socket: NetlinkSocket,
  netns: NetnsRef,
  link: string,
): readonly FoundObject[] {
  const { publicKey, port = 0, mark, peers = [] } = getWireguard(socket, link) ?? {};
  const objects = peers.flatMap(({ publicKey: peer, allowedIps }): WireguardObject[] => [
    { kind: "wireguard-peer", netns, link, publicKey: peer },
    ...allowedIps.map((prefix) => ({ kind: "wireguard-route", netns, link, prefix, peer }) as const),
  ]);
  if (publicKey !== undefined && mark === wireguardMark)
    objects.push({ kind: "wireguard-device", netns, link, port, publicKey });
  return objects.map((object) => ({ object, marked: true }));
}

/** Sends all operations as one datagram and returns the result of each. Throws KernelError. */
export function applyWireguard(
  socket: NetlinkSocket,
  run: readonly WireguardOperation[],
): readonly OpResult[] {
  const family = wireguardFamily(socket);
  if (family === undefined)
    throw new KernelError({ errno: ENODEV, call: "WG_CMD_SET_DEVICE", object: "WireGuard" });
  const requests = run.map((one) => setWireguard(family, { name: one.object.link, ...changeOf(one) }));
  return socket
    .request(requests)
    .map((error, i) => (run[i]?.op === "delete" && isKernelError(error, "ENODEV") ? undefined : error));
}

function changeOf({ op, object }: WireguardOperation): WireguardChange {
  switch (object.kind) {
    case "wireguard-device":
      if (op === "delete") return { privateKey: new Uint8Array(32) }; // zeros erase the key
      return { port: object.port, mark: wireguardMark, privateKey: object.privateKey?.export() };
    case "wireguard-peer": {
      const { publicKey } = object;
      const endpoint = object.search?.endpoint;
      return {
        peers: [
          op === "delete"
            ? { publicKey, flags: WGPEER_F_REMOVE_ME }
            : { publicKey, endpoint, keepaliveSeconds },
        ],
      };
    }
    case "wireguard-route": {
      const allowedIps = [object.prefix];
      if (op !== "delete")
        return { peers: [{ publicKey: object.peer, flags: WGPEER_F_UPDATE_ONLY, allowedIps }] };
      // Before Linux 6.16 a single allowed IP can't be removed, so move it to a dummy peer and delete that.
      const publicKey = randomBytes(32).toString("base64");
      return {
        peers: [
          { publicKey, allowedIps },
          { publicKey, flags: WGPEER_F_REMOVE_ME },
        ],
      };
    }
  }
}
