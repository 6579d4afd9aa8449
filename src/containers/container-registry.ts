import {
  type FailingJob,
  findByPrefix,
  type Id,
  type IpAddress,
  parseAddress,
  privateText,
  type Random,
  shortId,
  WeftError,
} from "../core/index.ts";
import { readRecord, type StoreEntry } from "../core/store/index.ts";
import { type AppRecords, findIgnoringCase } from "../network/cnm/index.ts";
import { ContainerRecord, isOpen } from "./container-record.ts";
import { storedPart } from "./engine-metadata.ts";

/** Parses a stored container record. Throws STORE if it is corrupt. */
export function parseContainer({ key, value }: StoreEntry): ContainerRecord {
  return readRecord(ContainerRecord, `of container ${key}`, value);
}

/**
 * Container records, cached in memory, persisted in the store and indexed by name. Reads return committed
 * records plus any changes made with {@link stage}. Callers must serialize changes to each container.
 */
export class ContainerRegistry {
  readonly #store: AppRecords;
  readonly #records = new Map<Id, ContainerRecord>();
  /** Containers with in-memory changes that aren't persisted yet. */
  readonly #dirty = new Set<Id>();
  /** Names are reserved as soon as creation starts. */
  readonly #names = new Map<string, Id>();
  readonly #adviceFor: (reference: string) => string | undefined;

  /** Loads the records. `adviceFor` adds a hint to not-found errors. Throws STORE for a corrupt record. */
  constructor(store: AppRecords, adviceFor: (reference: string) => string | undefined = () => undefined) {
    this.#store = store;
    this.#adviceFor = adviceFor;
    for (const entry of store.range()) this.cache(parseContainer(entry));
  }

  /** Replaces a record in memory and indexes its name. Only for changes that are already stored. */
  cache(record: ContainerRecord): void {
    const previous = this.#records.get(record.id);
    if (previous !== undefined) this.unclaim(previous.name, record.id);
    this.#records.set(record.id, record);
    this.#names.set(record.name, record.id);
  }

  /** Returns all records, in no particular order. */
  all(): Iterable<ContainerRecord> {
    return this.#records.values();
  }

  /** Lists the containers whose restart policy is retrying a failed start, for `weft doctor`. */
  failingRestarts(): readonly FailingJob[] {
    return [...this.all()].flatMap(({ name, restarting, ending }) =>
      restarting && ending?.error
        ? [{ component: "containers", name: `restart ${name}`, error: privateText(ending.error) }]
        : [],
    );
  }

  /** Returns the static IPs of stopped containers, which will need them again when they start. */
  stoppedStaticIps(): readonly IpAddress[] {
    const closed = [...this.#records.values()].filter((record) => !isOpen(record));
    return closed
      .flatMap(({ networks }) =>
        networks.flatMap(({ IPv4Address, IPv6Address }) => [IPv4Address, IPv6Address]),
      )
      .flatMap((address) => (address === undefined ? [] : [parseAddress(address)]));
  }

  get size(): number {
    return this.#records.size;
  }

  get(id: Id): ContainerRecord | undefined {
    return this.#records.get(id);
  }

  /** Finds a container by ID, name or unique ID prefix. Throws CONTAINER_NOT_FOUND or AMBIGUOUS_ID. */
  find(reference: string): ContainerRecord {
    const id = this.#names.get(reference) ?? findByPrefix(this.#records.keys(), reference);
    const record = id === undefined ? undefined : this.#records.get(id);
    if (record !== undefined) return record;
    const advice = this.#adviceFor(reference);
    throw new WeftError(
      "CONTAINER_NOT_FOUND",
      `no such container: ${reference}${advice ? `; ${advice}` : ""}`,
    );
  }

  /** Returns a known container's current record. Throws CONTAINER_NOT_FOUND if it has been removed. */
  require(id: Id): ContainerRecord {
    return this.#records.get(id) ?? this.find(id);
  }

  #isTaken(name: string): boolean {
    return findIgnoringCase(this.#names.keys(), name) !== undefined;
  }

  /** Generates an unused random name such as `brisk_tweed`, appending a number if necessary. */
  generateName(random: Random): string {
    const [a = 0, b = 0, c = 0, d = 0] = random.bytes(4);
    const pick = (words: readonly string[], value: number) => words[value % words.length] ?? "weft";
    const name = `${pick(adjectives, a * 256 + b)}_${pick(textiles, c * 256 + d)}`;
    if (!this.#isTaken(name)) return name;
    for (let number = 2; ; number++) if (!this.#isTaken(`${name}${number}`)) return `${name}${number}`;
  }

  /** Reserves a name. Throws CONTAINER_EXISTS. */
  claim(name: string, id: Id): void {
    const taken = findIgnoringCase(this.#names.keys(), name);
    const user = taken === undefined ? undefined : this.#names.get(taken);
    if (user !== undefined) {
      const spelling = taken === name ? "" : ` (as ${JSON.stringify(taken)})`;
      throw new WeftError(
        "CONTAINER_EXISTS",
        `the container name ${JSON.stringify(name)} is already in use by container ${shortId(user)}${spelling}. Remove that container or choose another name`,
      );
    }
    this.#names.set(name, id);
  }

  /** Releases a name that {@link claim} reserved for `id`. */
  unclaim(name: string, id: Id): void {
    if (this.#names.get(name) === id) this.#names.delete(name);
  }

  /** Writes a record. It becomes visible once committed. */
  async put(record: ContainerRecord): Promise<void> {
    await this.#store.transact((transaction) => transaction.put(record.id, storedPart(record)));
    this.#records.set(record.id, record);
    this.#dirty.delete(record.id);
  }

  /** Deletes a record and releases its name. Takes effect once committed. */
  async delete({ id, name }: ContainerRecord): Promise<void> {
    await this.#store.transact((transaction) => transaction.delete(id));
    this.#records.delete(id);
    this.#dirty.delete(id);
    this.unclaim(name, id);
  }

  /** Updates a record in memory only. Call {@link write} to persist it. */
  stage(record: ContainerRecord): void {
    this.#records.set(record.id, record);
    this.#dirty.add(record.id);
  }

  /** Deletes a record in memory only and releases its name. Follow with {@link write}. */
  stageDelete({ id, name }: ContainerRecord): void {
    this.#records.delete(id);
    this.#dirty.add(id);
    this.unclaim(name, id);
  }

  /** Persists any pending change from {@link stage} or {@link stageDelete}. */
  async write(id: Id): Promise<void> {
    if (!this.#dirty.has(id)) return;
    const record = this.#records.get(id);
    await this.#store.transact((transaction) => {
      if (record === undefined) transaction.delete(id);
      else transaction.put(id, storedPart(record));
    });
    this.#dirty.delete(id);
  }
}

const adjectives = wordsIn(`
  amber brisk calm clear coral dapper deft early fair fleet frosty gentle golden happy hardy hazel
  jolly keen kind lively lucid mellow merry misty nimble noble quick quiet rapid rosy sandy silver
  smooth snowy steady sunny swift tidy vivid warm wise witty`);

const textiles = wordsIn(`
  alpaca baize batik brocade burlap calico cambric canvas chenille chiffon chintz corduroy cotton
  crepe damask denim felt flannel fleece gauze gingham hemp jersey lace linen loden madras merino
  mohair muslin organza percale plaid poplin satin serge silk suede taffeta tartan tulle tweed twill
  velvet voile worsted`);

function wordsIn(text: string): readonly string[] {
  return text.trim().split(/\s+/);
}
