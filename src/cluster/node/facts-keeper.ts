import { type Clock, deepEqual, isWeftError, WeftError } from "../../core/index.ts";
import { cloned } from "../manager/clones.ts";
import { dropsNext } from "../manager/keyring.ts";
import { hostAddressOf, type NodeRecord } from "../manager/records.ts";
import { managerRoutes } from "../manager/routes.ts";
import type { NodeFacts } from "../protocol.ts";
import type { Managers } from "./managers.ts";
import type { MemberRecord } from "./member-record.ts";
import type { NodeCertificate } from "./node-certificate.ts";
import { type FactSources, nodeFacts, withChoice } from "./node-facts.ts";
import type { NodeRecords } from "./node-records.ts";
import type { Paths } from "./paths.ts";

export interface FactsKeeperInit extends FactSources {
  readonly records: NodeRecords;
  readonly managers: Managers;
  readonly paths: Pick<Paths, "mtu">;
  readonly certificate: Pick<NodeCertificate, "casRevision">;
  readonly clock: Clock;
  /** Called if this host is a clone of the sole manager. */
  readonly onCloned: (error: WeftError) => void;
}

/** How long collected node info is cached, since many records can change in one second. */
const factsLifetimeMs = 1000;

/** Keeps this node's info up to date on the managers. */
export class FactsKeeper {
  readonly #init: FactsKeeperInit;
  /** The latest CA revision for which this node has a certificate and has confirmed its info. */
  casRevision = 0;
  #found: { readonly time: number; readonly member: MemberRecord; readonly facts: NodeFacts } | undefined;

  constructor(init: FactsKeeperInit) {
    this.#init = init;
  }

  /**
   * Sends node info to the managers when it changes. Also resends it before the old CA is dropped, in case
   * the record was just altered with a stolen key. Propagates manager errors.
   */
  async keep(): Promise<void> {
    const { records, managers, paths, certificate } = this.#init;
    const { own, fabric } = records;
    if (own === undefined || fabric === undefined) return;
    const { casRevision } = certificate;
    const hasToRestate = casRevision !== this.casRevision && dropsNext(fabric.cas);
    if (await this.#isClonedManager(own))
      return this.#init.onCloned(cloned(own.hostname, hostAddressOf(own)));
    const found = await this.#find();
    const now = { ...found, Hostname: own.hostname, Mtu: paths.mtu(found.Mtu, own.mtu) };
    if (hasToRestate || !deepEqual(now, recordedFacts(own))) await managers.call(managerRoutes.update, now);
    this.casRevision = casRevision;
    // Responses can no longer reach the old address.
    if (now.Address !== hostAddressOf(own)) managers.reconnect();
    const chosen = withChoice(records.joined.chosen ?? [], now);
    if (!deepEqual(chosen, records.joined.chosen)) await records.putMember({ ...records.joined, chosen });
  }

  /** Like {@link keep}, but bypasses the node info cache. */
  keepNow(): Promise<void> {
    this.#found = undefined;
    return this.keep();
  }

  /**
   * Detects a clone of the sole manager, which no other manager could reject: the recorded address is not
   * local, yet a manager responds there.
   */
  async #isClonedManager(own: NodeRecord): Promise<boolean> {
    const { facts, managers } = this.#init;
    if (own.membership?.state !== "sole") return false;
    const address = hostAddressOf(own);
    return !facts.hostAddresses().some((one) => one.address === address) && managers.answersAt(address);
  }

  async #find(): Promise<NodeFacts> {
    const time = this.#init.clock.monotonic();
    const member = this.#init.records.joined;
    if (this.#found?.member === member && time - this.#found.time <= factsLifetimeMs)
      return this.#found.facts;
    try {
      this.#found = { time, member, facts: await nodeFacts(this.#init, member) };
      return this.#found.facts;
    } catch (cause) {
      if (!isWeftError(cause, "INVALID_OPTION")) throw cause;
      const advice =
        "to give this node another address, run weft cluster join --advertise-addr ADDRESS MANAGER";
      throw new WeftError("INVALID_OPTION", `${cause.message}; ${advice}`, { cause });
    }
  }
}

function recordedFacts(record: NodeRecord) {
  const { hostname, version, address, vtep, wireguard, subnets, used, mtu, hasEtcd, machine } = record;
  return {
    Hostname: hostname,
    Version: version,
    Address: wireguard?.address ?? address,
    DataAddress: wireguard?.address ?? vtep,
    ...(wireguard && {
      Wireguard: { Key: wireguard.key, Port: wireguard.port, Addresses: wireguard.addresses },
    }),
    Subnets: subnets,
    Used: used,
    Mtu: mtu,
    HasEtcd: hasEtcd,
    Machine: machine,
  };
}
