import { type Clock, deepEqual } from "../../core/index.ts";
import { dropsNext } from "../manager/keyring.ts";
import type { NodeRecord } from "../manager/records.ts";
import { managerRoutes } from "../manager/routes.ts";
import type { NodeFacts } from "../protocol.ts";
import type { Managers } from "./managers.ts";
import type { NodeCertificate } from "./node-certificate.ts";
import { type FactSources, nodeFacts, withChoice } from "./node-facts.ts";
import type { NodeRecords } from "./node-records.ts";
import type { Paths } from "./paths.ts";

/** The parts of a node that {@link FactsKeeper} uses. */
export interface FactsKeeperInit extends FactSources {
  readonly records: NodeRecords;
  readonly managers: Managers;
  readonly paths: Pick<Paths, "mtu">;
  readonly certificate: Pick<NodeCertificate, "casRevision">;
  readonly clock: Clock;
}

/** How long what was found about the host counts, in ms. Many records may change in a second. */
const factsLifetimeMs = 1000;

/** Keeps the managers' record of this host true. */
export class FactsKeeper {
  readonly #init: FactsKeeperInit;
  /** The last revision of the CAs for which this node has a certificate, and has seen to it that its record is true. */
  casRevision = 0;
  #found: { readonly time: number; readonly facts: NodeFacts } | undefined;

  constructor(init: FactsKeeperInit) {
    this.#init = init;
  }

  /**
   * Tells the managers when this host has another address or other subnets than before. It also tells them before the old CA goes,
   * because a thief may have changed the record a moment ago. Throws a manager's errors.
   */
  async keep(): Promise<void> {
    const { records, managers, paths, certificate } = this.#init;
    const { own, fabric } = records;
    if (own === undefined || fabric === undefined) return;
    const { casRevision } = certificate;
    const hasToRestate = casRevision !== this.casRevision && dropsNext(fabric.cas);
    const found = await this.#find();
    const now = { ...found, Hostname: own.hostname, Mtu: paths.mtu(found.Mtu, own.mtu) };
    if (hasToRestate || !deepEqual(now, recordedFacts(own))) await managers.call(managerRoutes.update, now);
    this.casRevision = casRevision;
    // No answer arrives at the former address.
    if (now.Address !== own.address) managers.reconnect();
    const chosen = withChoice(records.joined.chosen ?? [], now);
    if (!deepEqual(chosen, records.joined.chosen)) await records.putMember({ ...records.joined, chosen });
  }

  async #find(): Promise<NodeFacts> {
    const time = this.#init.clock.monotonic();
    if (this.#found === undefined || time - this.#found.time > factsLifetimeMs)
      this.#found = { time, facts: await nodeFacts(this.#init, this.#init.records.joined) };
    return this.#found.facts;
  }
}

function recordedFacts({ hostname, version, address, vtep, subnets, used, mtu, hasEtcd }: NodeRecord) {
  return {
    Hostname: hostname,
    Version: version,
    Address: address,
    DataAddress: vtep,
    Subnets: subnets,
    Used: used,
    Mtu: mtu,
    HasEtcd: hasEtcd,
  };
}
