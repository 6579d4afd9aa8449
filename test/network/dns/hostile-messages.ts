import type { RandomBelow } from "../../../src/network/dns/resolver.ts";

/** Maximum query size that the resolver accepts, in bytes. */
const maxQueryBytes = 4096;
/** Resolvable names that {@link hostileQuery} mixes in with random ones. */
const knownNames = ["web", "WEB.net", "many", "1.0.0.10.in-addr.arpa", "_http._tcp.web"];
const knownLabels = knownNames.map((name) => name.split("."));
const commonTypes = [1, 28, 12, 5, 6, 15, 16, 33, 65, 255];
const oddTypes = [0, 41, 249, 250, 251, 252, 65_535];

/** Builds messages in a reusable buffer. */
class MessageWriter {
  readonly bytes = Buffer.alloc(3 * maxQueryBytes);
  length = 0;

  number16(value: number): void {
    this.bytes.writeUInt16BE(value & 0xffff, this.length);
    this.length += 2;
  }

  byte(value: number): void {
    this.bytes[this.length++] = value & 0xff;
  }

  label(text: string): void {
    this.byte(text.length);
    this.length += this.bytes.write(text, this.length, "latin1");
  }

  filled(length: number, value: number): void {
    this.bytes.fill(value, this.length, this.length + length);
    this.length += length;
  }

  /** Returns a copy of the bytes from `start`, capped at the maximum query size. */
  toBuffer(start = 0): Buffer {
    return Buffer.from(this.bytes.subarray(start, Math.min(this.length, start + maxQueryBytes)));
  }
}

const writer = new MessageWriter();

function oneOf<T>(random: RandomBelow, choices: readonly [T, ...T[]] | readonly T[]): T {
  const choice = choices[random(choices.length)];
  if (choice === undefined) throw new Error("nothing to choose from");
  return choice;
}

/** Writes labels without the terminating root label. */
function writeLabels(random: RandomBelow, count: number, maxLength: number): void {
  for (let i = 0; i < count; i++) {
    const length = 1 + random(maxLength);
    writer.byte(length);
    if (random(4) === 0) for (let j = 0; j < length; j++) writer.byte(random(256));
    else writer.filled(length, 0x61 + random(26));
  }
}

type WriteName = (random: RandomBelow) => void;

/** Writes a valid name. One in eight is unknown to the resolver. */
const plainNames: readonly WriteName[] = [
  (random) => {
    const isUnknown = random(8) === 0;
    const labels = isUnknown ? [`n${random(3000)}`, "bad", "test"] : oneOf(random, knownLabels);
    for (const label of labels) writer.label(label);
    writer.byte(0);
  },
];

const oddNames: readonly WriteName[] = [
  () => writer.byte(0),
  (random) => {
    writeLabels(random, 1 + random(4), 20);
    writer.byte(0);
  },
  (random) => {
    writeLabels(random, 4, 63); // about 255 bytes or more
    writer.byte(0);
  },
  (random) => {
    for (let i = 100 + random(40); i > 0; i--) writer.label("x");
    writer.byte(0);
  },
  (random) => {
    for (let i = 0; i < 60; i++) writeLabels(random, 1, 63); // 2 to 4 KB of unterminated labels
  },
  // Compression pointers, mostly invalid: loops, forward references, header offsets and truncations.
  () => writer.number16(0xc000 | writer.length),
  () => writer.number16(0xc000 | (writer.length + 2)),
  (random) => writer.number16(0xc000 | random(12)),
  () => writer.number16(0xc00c),
  () => {
    writer.number16(0xc000 | (writer.length + 2));
    writer.number16(0xc000 | (writer.length - 2));
  },
  (random) => {
    writeLabels(random, 1 + random(3), 10);
    writer.number16(0xc000 | random(64));
  },
  (random) => {
    for (let i = 2 + random(100); i > 0; i--) writer.number16(0xc000 | (writer.length - 2)); // a chain
  },
  () => writer.byte(0xc0),
  // Invalid label types.
  (random) => {
    writer.byte(oneOf(random, [0x40, 0x41, 0x7f, 0x80, 0xbf]));
    writer.filled(random(40), 0x61);
  },
];

function writeName(random: RandomBelow, odd: number): void {
  oneOf(random, random(odd) === 0 ? oddNames : plainNames)(random);
}

function writeQuestion(random: RandomBelow): void {
  writeName(random, 3);
  writer.number16(
    random(12) === 0 ? oneOf(random, [...oddTypes, random(65_536)]) : oneOf(random, commonTypes),
  );
  writer.number16(random(12) === 0 ? oneOf(random, [0, 2, 3, 4, 254, 255, random(65_536)]) : 1);
}

/** Writes a fuzzed OPT record (RFC 6891 §6.1.2) with huge, numerous or wrong-length options. */
function writeOpt(random: RandomBelow): void {
  if (random(10) === 0) writeName(random, 2);
  else writer.byte(0);
  writer.number16(41);
  writer.number16(oneOf(random, [0, 1, 511, 512, 1232, 4096, 65_535]));
  writer.byte(random(8) === 0 ? random(256) : 0);
  writer.byte(random(8) === 0 ? random(256) : 0);
  writer.number16(random(2) === 0 ? 0x8000 : random(65_536));
  const start = writer.length;
  writer.number16(0);
  for (let left = oneOf(random, [0, 0, 1, 2, 5, 300]); left > 0 && writer.length < maxQueryBytes; left--) {
    const length = random(20) === 0 ? random(1500) : random(24);
    writer.number16(oneOf(random, [3, 8, 10, 11, 12, 15, random(65_536)]));
    writer.number16(random(5) === 0 ? random(65_536) : length);
    writer.filled(length, random(256));
  }
  const length = writer.length - start - 2;
  writer.bytes.writeUInt16BE(random(6) === 0 ? random(65_536) : length, start);
}

/** Writes a record of a random type, sometimes with a wrong RDLENGTH. */
function writeRecord(random: RandomBelow): void {
  writeName(random, 2);
  writer.number16(random(3) === 0 ? random(65_536) : oneOf(random, commonTypes));
  writer.number16(1);
  writer.number16(random(65_536));
  writer.number16(random(65_536));
  const length = random(40);
  writer.number16(random(6) === 0 ? random(65_536) : length);
  writer.filled(length, random(256));
}

function oddCount(random: RandomBelow, real: number): number {
  return random(10) === 0 ? oneOf(random, [0, 1, 2, 255, 65_535, random(65_536)]) : real;
}

function writeHeader(random: RandomBelow, counts: readonly number[]): void {
  writer.number16(random(65_536));
  writer.number16(random(10) === 0 ? random(65_536) : oneOf(random, [0x0100, 0x0120, 0x0110, 0]));
  for (const count of counts) writer.number16(oddCount(random, count));
}

/** Corrupts a few bytes after the header. */
function corrupt(random: RandomBelow, message: Buffer): Buffer {
  for (let left = 1 + random(4); left > 0 && message.length > 12; left--) {
    const at = 12 + random(message.length - 12);
    message[at] = random(3) === 0 ? random(256) : (message[at] ?? 0) ^ (1 << random(8));
  }
  return message;
}

/**
 * Generates a malicious query with a mostly valid header. The body has the kinds of errors known to crash DNS
 * parsers: bad names, pointers, counts, EDNS options or lengths.
 */
export function hostileQuery(random: RandomBelow): Buffer {
  writer.length = 0;
  const questions = oneOf(random, [1, 1, 1, 1, 1, 1, 0, 2, 3, 700]);
  const records = oneOf(random, [0, 0, 0, 0, 1, 3]);
  const opts = oneOf(random, [0, 0, 1, 1, 1, 2]);
  writeHeader(random, [questions, 0, 0, records + opts]);
  for (let left = questions; left > 0 && writer.length < maxQueryBytes; left--) {
    if (left < 600) writeQuestion(random);
    else writer.filled(5, 0); // repeated root name
  }
  for (let left = records; left > 0 && writer.length < maxQueryBytes; left--) writeRecord(random);
  for (let left = opts; left > 0 && writer.length < maxQueryBytes; left--) writeOpt(random);
  const message = writer.toBuffer();
  return random(4) === 0 ? corrupt(random, message) : message;
}

type WriteAnswer = (random: RandomBelow) => void;

/** Writes the fixed fields that follow a record's name: type, class, TTL and RDLENGTH. */
function writeFixed(random: RandomBelow, type: number, length: number): void {
  writer.number16(type);
  writer.number16(1);
  writer.number16(random(8) === 0 ? random(65_536) : 0);
  writer.number16(random(600));
  writer.number16(length);
}

/** One writer per record type. Domain names in the RDATA point back to the queried name. */
const answerRecords: readonly WriteAnswer[] = [
  (random) => {
    writeFixed(random, 1, 4);
    writer.filled(4, random(256));
  },
  (random) => {
    writeFixed(random, 28, 16);
    writer.filled(16, random(256));
  },
  (random) => {
    writeFixed(random, 5, 2);
    writer.number16(0xc00c);
  },
  (random) => {
    writeFixed(random, 15, 6);
    writer.number16(10);
    writer.byte(1);
    writer.byte(0x61);
    writer.number16(0xc00c);
  },
  (random) => {
    writeFixed(random, 6, 24);
    writer.number16(0xc00c);
    writer.number16(0xc00c);
    writer.filled(20, random(256));
  },
  (random) => {
    const length = random(1000);
    writeFixed(random, 16, length);
    writer.filled(length, random(256));
  },
];

/** Generates a malicious upstream response to `query`, usually with a matching ID and question. */
function hostileAnswer(random: RandomBelow, query: Buffer): Buffer {
  writer.length = 0;
  const question = questionOf(query);
  const counts = [random(4), random(2), random(2)];
  writer.number16(random(25) === 0 ? random(65_536) : query.readUInt16BE(0));
  const flags = 0x8180 | oneOf(random, [0, 0, 0, 0, 0, 0, 2, 3, 3, 5, random(16)]);
  writer.number16(random(20) === 0 ? flags | 0x0200 : flags);
  writer.number16(oddCount(random, 1));
  for (const count of counts) writer.number16(oddCount(random, count));
  writer.length += question.copy(writer.bytes, writer.length);
  for (let left = counts.reduce((sum, count) => sum + count, 0); left > 0; left--) {
    if (random(6) === 0) writeName(random, 2);
    else writer.number16(0xc00c);
    oneOf(random, answerRecords)(random);
  }
  if (random(3) === 0) writeOpt(random);
  const message = writer.toBuffer();
  return random(3) === 0 ? corrupt(random, message) : message;
}

/** Extracts the question section from a query sent by the resolver. */
function questionOf(query: Buffer): Buffer {
  let at = 12;
  while ((query[at] ?? 0) !== 0) at += (query[at] ?? 0) + 1;
  return query.subarray(12, at + 5);
}

/** Generates zero or more malicious upstream responses to `query`. */
export function hostileAnswers(random: RandomBelow, query: Buffer): readonly Buffer[] {
  const kind = random(100);
  if (kind < 2) return [];
  const count = kind < 4 ? 20 : 1 + (kind < 10 ? random(3) : 0);
  return Array.from({ length: count }, () => hostileAnswer(random, query));
}
