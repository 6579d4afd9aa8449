import { hkdfSync } from "node:crypto";
import { deepEqual, type IpAddress, type Random, within } from "../../core/index.ts";
import type { NodeNetwork } from "../node/node-network.ts";
import type { NodeLog } from "../node-log.ts";
import { type NodeRecord, nodeTable } from "../records/records.ts";
import { EndpointGossip } from "./endpoint-gossip.ts";
import type { RemoteEndpoints, RemoteEndpointsInit } from "./remote-endpoints.ts";

export interface GossipControllerInit
  extends Pick<RemoteEndpointsInit, "records" | "controller" | "overlay" | "dropped" | "clock"> {
  readonly remotes: Pick<RemoteEndpoints, "handleChange" | "syncPeers">;
  readonly network: NodeNetwork;
  readonly random: Random;
  readonly log: NodeLog;
}

/** How long startup waits for the first gossip exchange, which can hang if a peer is powered off. */
const firstContactMs = 1500;

/** Maintains this node's gossip membership and applies the cluster keys to gossip and IPsec. */
export class GossipController {
  readonly #init: GossipControllerInit;
  /** Undefined until this node has received the cluster configuration from a manager. */
  gossip: EndpointGossip | undefined;
  /** The last cluster keyring revision this node has applied. */
  keysRevision = 0;
  /** The state that IPsec was last configured for, used to skip redundant updates. */
  #encryption: { readonly peers: number; readonly keyring: number; readonly vtep: IpAddress } | undefined;
  /** The IPsec epoch in this node's published endpoints. */
  #epoch: string | undefined;

  constructor(init: GossipControllerInit) {
    this.#init = init;
  }

  /** Reconciles gossip and IPsec with the records. Throws PORT_IN_USE or kernel errors. */
  async reconcile(): Promise<void> {
    const { own, fabric } = this.#init.records;
    if (fabric === undefined || own === undefined) return;
    const keys = fabric.keyring.keys.map(gossipKeyOf);
    if (this.gossip?.isAt(own) === false) await this.close();
    const isNew = this.gossip === undefined;
    this.gossip?.useKeys(keys);
    const gossip = this.gossip ?? (await this.#open(own, fabric.gossipPort, keys));
    await this.#syncEncryption(gossip, fabric.keyring.revision, own.vtep);
    const contacted = gossip.syncMembers();
    if (isNew) await within(this.#init.clock, firstContactMs, contacted);
  }

  /** Stops gossip. Peers keep this node's endpoints for a grace period unless `leaves` is set. */
  async close({ leaves = false } = {}): Promise<void> {
    await (leaves ? this.gossip?.leave() : this.gossip?.close());
    this.gossip = undefined;
  }

  async #open(own: NodeRecord, port: number, keys: readonly Uint8Array[]): Promise<EndpointGossip> {
    const { records, random, log, overlay, network, clock, remotes, dropped } = this.#init;
    const gossip = new EndpointGossip({
      node: own.id,
      vtep: own.vtep,
      epoch: () => overlay.peers.epoch,
      transport: await network.openTransport({ address: own.address, port }),
      environment: { timers: network.timers, random, log, wallClock: () => clock.now() },
      keys,
      signingKey: records.joined.signingKey,
      members: () => records.all(nodeTable),
      onChange: (...change) => remotes.handleChange(...change),
      onInvalid: (node, why) => dropped.add(node, why),
    });
    // The controller has already restored its endpoints, so the first state that peers receive is complete.
    for (const one of overlay.published.values()) gossip.publish(one);
    gossip.start();
    this.gossip = gossip;
    return gossip;
  }

  /** Updates IPsec to use the current cluster keys and host epochs. */
  async #syncEncryption(gossip: EndpointGossip, keyring: number, vtep: IpAddress): Promise<void> {
    const { controller, overlay, remotes } = this.#init;
    remotes.syncPeers();
    if (this.#epoch !== overlay.peers.epoch)
      for (const one of overlay.published.values()) gossip.publish(one);
    this.#epoch = overlay.peers.epoch;
    const encryption = { peers: overlay.peers.revision, keyring, vtep };
    if (!deepEqual(encryption, this.#encryption)) await controller.planHost("encryption");
    this.#encryption = encryption;
    this.keysRevision = keyring;
  }
}

/** Derives the gossip key from a cluster secret. */
export function gossipKeyOf(secret: string): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", Buffer.from(secret, "base64"), "", "weft gossip", 32));
}
