import { createSocket } from "node:dgram";
import { once } from "node:events";
import type { IpAddress } from "../../core/index.ts";
import { probePort } from "../../drivers/index.ts";
import { wireguardLink } from "../../kernel/index.ts";
import {
  getWireguard,
  NETLINK_GENERIC,
  NetlinkSocket,
  type WireguardPeer,
} from "../../kernel/netlink/index.ts";

/** A socket that exchanges datagrams with the same port of other nodes. */
export interface ProbeSocket {
  /** The datagram may be lost. */
  send(to: IpAddress, datagram: Uint8Array): void;
  close(): void;
}

/** What a node needs of its host for WireGuard, besides the reconciler. */
export interface WireguardNetwork {
  /** Returns what the kernel knows of the peers of weft's link. Returns none if there is no link. Throws KernelError. */
  wireguardPeers(): readonly WireguardPeer[];
  /** Opens a socket at an address of this host. `hear` gets each datagram with its sender's address. Throws Node's errors of bind(). */
  openProbeSocket(
    address: IpAddress,
    hear: (from: string, datagram: Uint8Array) => void,
  ): Promise<ProbeSocket>;
}

/** WireGuard on this machine. */
export const wireguardNetwork: WireguardNetwork = {
  wireguardPeers() {
    const socket = NetlinkSocket.open(NETLINK_GENERIC);
    try {
      return getWireguard(socket, wireguardLink)?.peers ?? [];
    } finally {
      socket.close();
    }
  },
  async openProbeSocket(address, hear) {
    const socket = createSocket("udp4");
    try {
      await once(socket.bind(probePort, address), "listening");
    } catch (error) {
      socket.close();
      throw error;
    }
    socket.on("error", () => {}); // a probe that cannot leave is a lost one
    socket.on("message", (datagram, from) => {
      if (from.port === probePort) hear(from.address, datagram);
    });
    return { send: (to, datagram) => socket.send(datagram, probePort, to), close: () => socket.close() };
  },
};
