import { type Document, isAlias, isMap, isNode, isScalar, isSeq } from "yaml";
import { messageOf, parseByteSize, parseDuration } from "../../core/index.ts";
import { splitAtEquals } from "../weft-command.ts";
import { interpolate, type Variables } from "./interpolate.ts";

/** What the user has to know about a place in a Compose file. */
export interface Remark {
  readonly level: "error" | "warning";
  /** Characters from the start of the file. */
  readonly offset: number;
  readonly text: string;
}

/** What all values of one file share. */
export interface ComposeSource {
  readonly document: Document;
  readonly variables: Variables;
  readonly remark: (remark: Remark) => void;
}

/**
 * A value in a Compose file. It remembers which of its keys were read, so no key can be ignored in silence. A wrong value leads to a
 * remark and not to an exception, so the user sees all mistakes at once.
 */
export class ComposeValue {
  /** The keys that lead to this value. */
  readonly path: readonly string[];
  readonly #source: ComposeSource;
  readonly #node: unknown;
  readonly #offset: number;
  #members: Map<string, ComposeValue> | undefined;
  #items: readonly ComposeValue[] | undefined;
  #isRead = false;
  #isRefused = false;

  /** `place` is the node whose line remarks name. */
  constructor(source: ComposeSource, node: unknown, path: readonly string[] = [], place = node) {
    this.path = path;
    this.#source = source;
    this.#node = isAlias(node) ? node.resolve(source.document) : node;
    this.#offset = (isNode(place) ? place.range?.[0] : undefined) ?? 0;
  }

  get form(): "mapping" | "list" | "text" | "nothing" {
    if (isMap(this.#node)) return "mapping";
    if (isSeq(this.#node)) return "list";
    return isScalar(this.#node) && this.#node.value !== null ? "text" : "nothing";
  }

  /** Reports an error. Later errors of the same value only follow from the first one. */
  refuse(reason: string): undefined {
    if (!this.#isRefused) this.#remark("error", reason);
    this.#isRefused = true;
  }

  warn(reason: string): void {
    this.#remark("warning", reason);
  }

  /** Returns a mapping's member, unless it is absent or empty. */
  get(key: string): ComposeValue | undefined {
    const member = this.#mapping().get(key);
    if (member !== undefined) member.#isRead = true;
    return member?.form === "nothing" ? undefined : member;
  }

  /** Returns all members of a mapping. */
  entries(): readonly (readonly [string, ComposeValue])[] {
    for (const member of this.#mapping().values()) member.#isRead = true;
    return [...this.#mapping()];
  }

  /** Returns the items of a list. Another value counts as a list with one item. */
  items(): readonly ComposeValue[] {
    if (!isSeq(this.#node)) return [this];
    this.#items ??= this.#node.items.map((item) => new ComposeValue(this.#source, item, this.path));
    return this.#items;
  }

  /** Returns the members at any depth that nobody has asked for. */
  unread(): readonly ComposeValue[] {
    return [
      ...[...(this.#members?.values() ?? [])].flatMap((member) =>
        member.#isRead ? member.unread() : member,
      ),
      ...(this.#items ?? []).flatMap((item) => item.unread()),
    ];
  }

  /** Replaces the variables in the value's text, and passes the text to `read`. What `read` throws becomes a remark. */
  parse<T>(read: (text: string) => T): T | undefined {
    if (!isScalar(this.#node)) return this.refuse(`it should be a single value, and no ${this.form}`);
    const onUnset = (name: string) => this.warn(`variable ${name} is not set, so it counts as empty`);
    try {
      return read(interpolate(this.#node.source ?? "", this.#source.variables, onUnset)); // as written: 1.10 is not 1.1
    } catch (error) {
      return this.refuse(messageOf(error));
    }
  }

  text(): string {
    return this.parse(String) ?? "";
  }

  texts(): string[] {
    return this.items().map((item) => item.text());
  }

  /** Reads a mapping, or a list of `KEY=VALUE`. A key can be without a value. */
  pairs(): readonly (readonly [string, string | undefined])[] {
    if (this.form !== "mapping") return this.texts().map(splitAtEquals);
    return this.entries().map(([key, value]) => [key, value.form === "nothing" ? undefined : value.text()]);
  }

  record(): Record<string, string> {
    return Object.fromEntries(this.pairs().map(([key, value = ""]) => [key, value]));
  }

  oneOf<const Word extends string>(...words: readonly Word[]): Word | undefined {
    return this.#expect(words.join(" or "), (text) => words.find((word) => word === text));
  }

  flag(): boolean | undefined {
    return this.#expect("true or false", (text) =>
      /^(true|yes|on|false|no|off)$/i.test(text) ? /^(true|yes|on)$/i.test(text) : undefined,
    );
  }

  count(): number | undefined {
    return this.#expect("a whole number, 0 or more", (text) =>
      /^\d+$/.test(text) ? Number(text) : undefined,
    );
  }

  billionths(): number | undefined {
    return this.#expect("a number, such as 0.5", (text) =>
      /^\d*\.?\d+$/.test(text) ? Math.round(Number(text) * 1e9) : undefined,
    );
  }

  bytes(): number | undefined {
    return this.#expect("a size, such as 512m", parseByteSize);
  }

  seconds(): number | undefined {
    const ms = this.#expect("a duration, such as 10s", (text) => (text === "0" ? 0 : parseDuration(text)));
    return ms && ms / 1000;
  }

  #expect<T>(what: string, read: (text: string) => T | undefined): T | undefined {
    return this.parse((text) => read(text) ?? this.refuse(`${JSON.stringify(text)} should be ${what}`));
  }

  #remark(level: Remark["level"], reason: string): void {
    this.#source.remark({
      level,
      offset: this.#offset,
      text: `${this.path.join(".") || "the file"}: ${reason}`,
    });
  }

  /** The key `<<` adds the members of other mappings, but replaces none (yaml.org/type/merge.html). */
  #mapping(): ReadonlyMap<string, ComposeValue> {
    if (this.#members !== undefined) return this.#members;
    const members = new Map<string, ComposeValue>();
    if (this.form === "list" || this.form === "text") this.refuse("it should have keys with values");
    for (const { key, value } of isMap(this.#node) ? this.#node.items : []) {
      const name = String(isScalar(key) ? key.source : key);
      if (name !== "<<") members.set(name, new ComposeValue(this.#source, value, [...this.path, name], key));
      else
        for (const other of new ComposeValue(this.#source, value, this.path).items())
          for (const [merged, member] of other.#mapping())
            if (!members.has(merged)) members.set(merged, member);
    }
    this.#members = members;
    return members;
  }
}
