import { z } from "zod";
import type { Clock, IpAddress, Random } from "../../core/index.ts";
import { parseAddress } from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";
import { mapOf, readRecord, recordOf } from "../../core/store/index.ts";
import type { EncryptingHost } from "../../network/drivers/index.ts";

export const PeersRecord = recordOf({
  epoch: z.string(),
  /** Peer epochs, keyed by VTEP. */
  peers: mapOf(z.string()),
});
type PeersRecord = z.infer<typeof PeersRecord>;

const key = "peers";
const timeDigits = 12;
/** Rate limit for rekeying triggered by a peer, since each rekey briefly drops packets to all peers. */
const rollbackIntervalMs = 60_000;

/**
 * Tracks IPsec peers and their epochs, which are inputs to key derivation (see EncryptingHost). Peers are
 * kept while this host is on any encrypted network, so that an IPsec state is never recreated with the same
 * key.
 *
 * If a store write fails, the host switches to a new epoch. If the daemon then restarts, it finds no IPsec
 * states for the outdated epoch in the store, and starts another new epoch.
 */
export class IpsecPeers {
  readonly #store: Store;
  readonly #clock: Pick<Clock, "now">;
  readonly #random: Random;
  readonly #onRenew: () => void;
  #record: PeersRecord;
  #storedEpoch: string;
  /** When a peer last triggered an epoch change, in Unix ms. */
  #lastRollback = Number.NEGATIVE_INFINITY;
  /** Incremented on every change. */
  revision = 0;

  /** `onRenew` is called when a failed store write forces a new epoch. */
  constructor(store: Store, clock: Pick<Clock, "now">, random: Random, onRenew = () => {}) {
    this.#onRenew = onRenew;
    this.#store = store;
    this.#clock = clock;
    this.#random = random;
    const stored = store.get(key);
    this.#record = stored === undefined ? this.#fresh() : readRecord(PeersRecord, `ipsec/${key}`, stored);
    this.#storedEpoch = this.#record.epoch;
  }

  /** The local epoch. */
  get epoch(): string {
    return this.#record.epoch;
  }

  get all(): readonly EncryptingHost[] {
    return Object.entries(this.#record.peers).map(([vtep, epoch]) => ({ vtep: parseAddress(vtep), epoch }));
  }

  /**
   * Updates peer epochs from gossip. `hosts` has one item per remote gossip entry, and if a host's entries
   * disagree, the latest epoch wins. An epoch that no longer appears in any entry is replaced, since it may
   * have been forged.
   */
  update(hosts: readonly EncryptingHost[]): void {
    const { epoch: local, peers } = this.#record;
    const latest = new Map<string, string>();
    for (const { vtep, epoch } of hosts) if (epoch > (latest.get(vtep) ?? "")) latest.set(vtep, epoch);
    // Reverting to a peer's older epoch would recreate deleted IPsec states, so defer it until the local
    // epoch can change too.
    const rollbacks = [...latest].filter(([vtep, epoch]) => epoch < (peers[vtep] ?? ""));
    const renews =
      rollbacks.length > 0 && Math.abs(this.#clock.now() - this.#lastRollback) >= rollbackIntervalMs;
    if (renews) this.#lastRollback = this.#clock.now();
    else for (const [vtep] of rollbacks) latest.delete(vtep);
    if ([...latest].every(([vtep, epoch]) => peers[vtep] === epoch)) return;
    this.#put({
      epoch: renews ? this.#fresh(local).epoch : local,
      peers: { ...peers, ...Object.fromEntries(latest) },
    });
  }

  /** Drops peers that are no longer cluster nodes. */
  keepOnly(vteps: ReadonlySet<IpAddress>): void {
    const { epoch, peers } = this.#record;
    const kept = Object.entries(peers).filter(([vtep]) => vteps.has(parseAddress(vtep)));
    if (kept.length < Object.keys(peers).length) this.#put({ epoch, peers: Object.fromEntries(kept) });
  }

  /** Drops all peers. Called when this host leaves its last encrypted network. */
  clear(): void {
    if (Object.keys(this.#record.peers).length > 0) this.#put(this.#fresh(this.epoch));
  }

  /** Starts a new epoch after local IPsec states were lost. */
  renew(): void {
    this.#put({ ...this.#fresh(this.epoch), peers: this.#record.peers });
  }

  /** Creates an epoch that sorts after all earlier ones: a timestamp plus a random suffix. */
  #fresh(previous = ""): PeersRecord {
    const time = Math.max(this.#clock.now(), Number.parseInt(`0${previous.slice(0, timeDigits)}`, 16) + 1);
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
        // The node's other writes will report the store error.
        if (this.#storedEpoch !== this.epoch) return;
        this.renew();
        this.#onRenew();
      });
  }
}
