import { z } from "zod";
import type { Clock, IpAddress, Random } from "../../core/index.ts";
import { parseAddress } from "../../core/index.ts";
import type { EncryptingHost } from "../../drivers/index.ts";
import type { Store } from "../../store/index.ts";
import { mapOf, readRecord, recordOf } from "../../store/index.ts";

const PeersRecord = recordOf({
  epoch: z.string(),
  /** The epochs of the other hosts by their VTEPs. */
  peers: mapOf(z.string()),
});
type PeersRecord = z.infer<typeof PeersRecord>;

const key = "peers";
const timeDigits = 12;
/** The shortest time between two new epochs that other hosts cause, in ms. Each costs some packets to all peers. */
const goingBackMs = 60_000;

/**
 * The hosts with which this one exchanges encrypted packets, and the epochs from which they derive their keys; see
 * EncryptingHost. A peer stays while this host is on any encrypted network, so that no IPsec state is deleted and then
 * created again. If this host cannot record a change, it leaves the recorded epoch at once. The next start then finds that the states
 * of the recorded epoch are missing, and chooses a new one too.
 */
export class IpsecPeers {
  readonly #store: Store;
  readonly #clock: Pick<Clock, "now">;
  readonly #random: Random;
  readonly #onRenew: () => void;
  #record: PeersRecord;
  #storedEpoch: string;
  /** When another host last caused a new epoch, in ms since 1970. */
  #wentBack = Number.NEGATIVE_INFINITY;
  /** Counts the changes. */
  revision = 0;

  /** `onRenew` is called when this host has a new epoch because the store has refused a change. */
  constructor(store: Store, clock: Pick<Clock, "now">, random: Random, onRenew = () => {}) {
    this.#onRenew = onRenew;
    this.#store = store;
    this.#clock = clock;
    this.#random = random;
    const stored = store.get(key);
    this.#record = stored === undefined ? this.#fresh() : readRecord(PeersRecord, `ipsec/${key}`, stored);
    this.#storedEpoch = this.#record.epoch;
  }

  /** The epoch of this host. */
  get epoch(): string {
    return this.#record.epoch;
  }

  get all(): readonly EncryptingHost[] {
    return Object.entries(this.#record.peers).map(([vtep, epoch]) => ({ vtep: parseAddress(vtep), epoch }));
  }

  /**
   * Records the epoch of each peer. `hosts` has one item for each present entry of another host. A host tells a new epoch entry by
   * entry, so its latest epoch counts. An epoch that no entry has any more is dropped, because it may have been forged.
   */
  meet(hosts: readonly EncryptingHost[]): void {
    const { epoch: own, peers } = this.#record;
    const latest = new Map<string, string>();
    for (const { vtep, epoch } of hosts) if (epoch > (latest.get(vtep) ?? "")) latest.set(vtep, epoch);
    // Going back would bring back IPsec states that this host has deleted, unless its own epoch changes too. So it waits for that.
    const goingBack = [...latest].filter(([vtep, epoch]) => epoch < (peers[vtep] ?? ""));
    const renews = goingBack.length > 0 && Math.abs(this.#clock.now() - this.#wentBack) >= goingBackMs;
    if (renews) this.#wentBack = this.#clock.now();
    else for (const [vtep] of goingBack) latest.delete(vtep);
    if ([...latest].every(([vtep, epoch]) => peers[vtep] === epoch)) return;
    this.#put({
      epoch: renews ? this.#fresh(own).epoch : own,
      peers: { ...peers, ...Object.fromEntries(latest) },
    });
  }

  /** Forgets the peers that are no nodes of the cluster any more. */
  keepOnly(vteps: ReadonlySet<IpAddress>): void {
    const { epoch, peers } = this.#record;
    const kept = Object.entries(peers).filter(([vtep]) => vteps.has(parseAddress(vtep)));
    if (kept.length < Object.keys(peers).length) this.#put({ epoch, peers: Object.fromEntries(kept) });
  }

  /** Forgets all peers, when this host is on no encrypted network any more. */
  end(): void {
    if (Object.keys(this.#record.peers).length > 0) this.#put(this.#fresh(this.epoch));
  }

  /** Chooses a new epoch, because IPsec states of this host were lost. */
  renew(): void {
    this.#put({ ...this.#fresh(this.epoch), peers: this.#record.peers });
  }

  /** Returns an epoch that sorts after all former ones: the time in ms since 1970, and a random number. */
  #fresh(former = ""): PeersRecord {
    const time = Math.max(this.#clock.now(), Number.parseInt(`0${former.slice(0, timeDigits)}`, 16) + 1);
    const epoch =
      time.toString(16).padStart(timeDigits, "0") + Buffer.from(this.#random.bytes(8)).toString("hex");
    return { epoch, peers: {} };
  }

  #put(record: PeersRecord): void {
    this.#record = record;
    this.revision++;
    this.#store
      .transact((transaction) => transaction.put(key, record))
      .then(() => {
        this.#storedEpoch = record.epoch;
      })
      .catch(() => {
        // The node reports the store's error by its other writes.
        if (this.#storedEpoch !== this.epoch) return;
        this.renew();
        this.#onRenew();
      });
  }
}
