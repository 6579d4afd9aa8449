import { type OwnRecords, sameName } from "../cnm/index.ts";
import {
  type FailingJob,
  findByPrefix,
  type Id,
  type IpAddress,
  parseAddress,
  type Random,
  shortId,
  WeftError,
} from "../core/index.ts";
import { readRecord } from "../store/index.ts";
import { ContainerRecord, isOpen } from "./container-record.ts";

/**
 * The records of containers, in memory and in the daemon's folder of the store, with an index of their names. Readers
 * see durable records, and records that {@link note} has changed. The caller makes sure that there is only one change of
 * a container at a time.
 */
export class ContainerRegistry {
  readonly #own: OwnRecords;
  readonly #records = new Map<Id, ContainerRecord>();
  /** Containers whose last {@link note} is not written yet. */
  readonly #unwritten = new Set<Id>();
  /** A name is taken as soon as the creation begins. */
  readonly #names = new Map<string, Id>();
  readonly #adviceFor: (reference: string) => string | undefined;

  /**
   * Reads the records from the store. `adviceFor` says what else an unknown name may mean. Throws STORE for a record that does not fit
   * the schema.
   */
  constructor(own: OwnRecords, adviceFor: (reference: string) => string | undefined = () => undefined) {
    this.#own = own;
    this.#adviceFor = adviceFor;
    for (const { key, value } of own.range()) {
      const record = readRecord(ContainerRecord, `of container ${key}`, value);
      this.#records.set(record.id, record);
      this.#names.set(record.name, record.id);
    }
  }

  /** Returns all records, in no particular order. */
  all(): Iterable<ContainerRecord> {
    return this.#records.values();
  }

  /** Lists the containers whose restart policy is retrying a failed start, for `weft doctor`. */
  failingRestarts(): readonly FailingJob[] {
    return [...this.all()].flatMap(({ name, restarting, ending }) =>
      restarting && ending?.error
        ? [{ component: "containers", name: `restart ${name}`, error: ending.error }]
        : [],
    );
  }

  /** Returns the addresses that closed containers have named. They ask for them when they open. */
  addressesOfClosed(): readonly IpAddress[] {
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

  /**
   * Finds a container by its id, its name, or a unique beginning of its id. Throws CONTAINER_NOT_FOUND and AMBIGUOUS_ID.
   */
  find(reference: string): ContainerRecord {
    const id = this.#names.get(reference) ?? findByPrefix(this.#records.keys(), reference);
    const record = id === undefined ? undefined : this.#records.get(id);
    if (record !== undefined) return record;
    const advice = this.#adviceFor(reference);
    throw new WeftError("CONTAINER_NOT_FOUND", `no such sandbox: ${reference}${advice ? `; ${advice}` : ""}`);
  }

  /** Returns the record of a container that existed before. Throws CONTAINER_NOT_FOUND if it has been removed since. */
  require(id: Id): ContainerRecord {
    return this.#records.get(id) ?? this.find(id);
  }

  #isTaken(name: string): boolean {
    return sameName(this.#names.keys(), name) !== undefined;
  }

  /** Returns a random name such as `brisk_tweed` that is not taken. Appends a number if necessary. */
  freeName(random: Random): string {
    const [a = 0, b = 0, c = 0, d = 0] = random.bytes(4);
    const pick = (words: readonly string[], value: number) => words[value % words.length] ?? "weft";
    const name = `${pick(adjectives, a * 256 + b)}_${pick(fabrics, c * 256 + d)}`;
    if (!this.#isTaken(name)) return name;
    for (let number = 2; ; number++) if (!this.#isTaken(`${name}${number}`)) return `${name}${number}`;
  }

  /** Reserves a name. Throws CONTAINER_EXISTS. */
  claim(name: string, id: Id): void {
    const taken = sameName(this.#names.keys(), name);
    const user = taken === undefined ? undefined : this.#names.get(taken);
    if (user !== undefined) {
      const spelling = taken === name ? "" : `, as ${JSON.stringify(taken)}`;
      throw new WeftError(
        "CONTAINER_EXISTS",
        `the sandbox name ${JSON.stringify(name)} is already in use by sandbox ${shortId(user)}${spelling}: remove that sandbox or choose another name`,
      );
    }
    this.#names.set(name, id);
  }

  /** Releases a name that {@link claim} reserved for `id`. */
  unclaim(name: string, id: Id): void {
    if (this.#names.get(name) === id) this.#names.delete(name);
  }

  /** Writes a record. Readers see it once it is durable. */
  async put(record: ContainerRecord): Promise<void> {
    await this.#own.transact((transaction) => transaction.put(record.id, record));
    this.#records.set(record.id, record);
    this.#unwritten.delete(record.id);
  }

  /** Removes a record and releases its name. Readers no longer see the record once this is durable. */
  async delete({ id, name }: ContainerRecord): Promise<void> {
    await this.#own.transact((transaction) => transaction.delete(id));
    this.#records.delete(id);
    this.#unwritten.delete(id);
    this.unclaim(name, id);
  }

  /**
   * Changes a record in memory only, for a change that has already happened and cannot be refused. Call {@link write}
   * afterwards.
   */
  note(record: ContainerRecord): void {
    this.#records.set(record.id, record);
    this.#unwritten.add(record.id);
  }

  /** Removes a record in memory only, and releases its name. Call {@link write} afterwards. */
  noteGone({ id, name }: ContainerRecord): void {
    this.#records.delete(id);
    this.#unwritten.add(id);
    this.unclaim(name, id);
  }

  /** Writes the last change of {@link note} or {@link noteGone}. Does nothing if it is written already. */
  async write(id: Id): Promise<void> {
    if (!this.#unwritten.has(id)) return;
    const record = this.#records.get(id);
    await this.#own.transact((transaction) => {
      if (record === undefined) transaction.delete(id);
      else transaction.put(id, record);
    });
    this.#unwritten.delete(id);
  }
}

const adjectives = wordsIn(`
  amber brisk calm clear coral dapper deft early fair fleet frosty gentle golden happy hardy hazel
  jolly keen kind lively lucid mellow merry misty nimble noble quick quiet rapid rosy sandy silver
  smooth snowy steady sunny swift tidy vivid warm wise witty`);

const fabrics = wordsIn(`
  alpaca baize batik brocade burlap calico cambric canvas chenille chiffon chintz corduroy cotton
  crepe damask denim felt flannel fleece gauze gingham hemp jersey lace linen loden madras merino
  mohair muslin organza percale plaid poplin satin serge silk suede taffeta tartan tulle tweed twill
  velvet voile worsted`);

function wordsIn(text: string): readonly string[] {
  return text.trim().split(/\s+/);
}
