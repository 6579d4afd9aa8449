import { readFixture } from "../../../support/fixture-file.ts";

/** A query and the response captured from a real server. */
export interface Captured {
  readonly server: string;
  readonly what: string;
  readonly edns: boolean;
  readonly query: Buffer;
  readonly reply: Buffer;
}

interface CaptureJson {
  readonly what: string;
  readonly edns: boolean;
  readonly query: string;
  readonly reply: string;
}

/** Responses captured from nsd (authoritative) and unbound by test/fixtures/capture-dns.mjs. */
export function captured(): readonly Captured[] {
  return ["nsd", "unbound"].flatMap((server) => {
    const entries = JSON.parse(readFixture(`dns/${server}.json`)) as readonly CaptureJson[]; // written by capture-dns.mjs
    return entries.map(({ what, edns, query, reply }) => ({
      server,
      what,
      edns,
      query: Buffer.from(query, "hex"),
      reply: Buffer.from(reply, "hex"),
    }));
  });
}
