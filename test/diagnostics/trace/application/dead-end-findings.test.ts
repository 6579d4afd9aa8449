import assert from "node:assert/strict";
import { test } from "node:test";
import type { Finding, TraceCause } from "../../../../src/api/index.ts";
import { parseAddress } from "../../../../src/core/index.ts";
import {
  type DeadEnd,
  deadEndFindings,
  ownFailure,
  type Subject,
} from "../../../../src/diagnostics/trace/application/dead-end-findings.ts";
import { failureFinding } from "../../../../src/diagnostics/trace/diagnosis.ts";
import type {
  ContainerState,
  Neighbor,
} from "../../../../src/diagnostics/trace/protocol/application-rpcs.ts";
import { rank, render } from "../../../../src/diagnostics/trace/report.ts";
import { idOf } from "../../../network/dns/samples.ts";

const traceOf = (findings: readonly Finding[]) => render(rank([{ findings }]));

const neighbor = (host: string, address: string, ...ports: number[]): Neighbor => ({
  container: host,
  host,
  addresses: [parseAddress(address)],
  ports,
});
const neighbors = [
  neighbor("app", "10.0.0.2", 3000),
  neighbor("redis", "10.0.0.3", 6379),
  neighbor("db", "10.0.0.4"),
];

function db(changes: Partial<ContainerState>): Subject {
  const state = { container: "db", engine: "weft", status: "running", lastLogLine: "no password" } as const;
  const empty = { errors: [], sinceProbesMs: [], addresses: [], ports: [], published: [] };
  return {
    state: { ...state, ...empty, networks: ["net"], failed: [], node: idOf(1), hostname: "east", ...changes },
  };
}
const exited = (code: number) =>
  ({ status: "exited", exit: { code, sinceMs: 5000, isOomKilled: false } }) as const;
const at = (address: string) => ({ address: parseAddress(address) });
const localhost = (address: string) => ({ ...at(address), isToItself: true });

const cases: Readonly<Record<string, readonly [TraceCause, Partial<DeadEnd>, string]>> = {
  "a container that has exited": [
    "unknown-name",
    { subject: db(exited(1)) },
    'no-task: app cannot resolve db. db on east exited 5 seconds ago with code 1. Last log line of db: "no password". | See `weft logs db` on east.',
  ],
  "a container that has exited, although the upstream DNS server fails too": [
    "dns-error",
    { subject: db({ ...exited(1), lastLogLine: undefined }) },
    "no-task: app cannot resolve db. db on east exited 5 seconds ago with code 1. | See `weft logs db` on east.",
  ],
  "a container that ran out of memory": [
    "unknown-name",
    {
      subject: db({
        engine: "docker",
        status: "restarting",
        exit: { code: 137, sinceMs: 5000, isOomKilled: true },
        lastLogLine: undefined,
      }),
    },
    "no-task: app cannot resolve db. db on east ran out of memory 5 seconds ago, and is restarting. | See `docker logs db` on east.",
  ],
  "a container that is only on Docker's networks": [
    "unknown-name",
    { subject: db({ engine: "docker", networks: [], lastLogLine: undefined }) },
    "unknown-name: app cannot resolve db. db on east is running, but not on a weft network. | Connect it to the client's network with `docker network connect NETWORK db`.",
  ],
  "a failing health check": [
    "no-listener",
    { ...at("10.0.0.4"), subject: db({ health: { status: "unhealthy", output: "not ready" } }) },
    'no-listener: VERDICT db on east is failing its health check: "not ready". Last log line of db: "no password". | See `weft logs db` on east.',
  ],
  "a server that listens on no port": [
    "no-listener",
    { ...at("10.0.0.4"), subject: db({}) },
    'no-listener: VERDICT Last log line of db: "no password". | ADVICE',
  ],
  "a service whose tasks fail": [
    "no-task",
    {
      ...at("10.0.0.9"),
      subject: { ...db(exited(1)), service: { name: "db", problem: "task db.1 is not running" } },
    },
    'no-task: VERDICT Task db.1 is not running. Last log line of db: "no password". | See `weft service ps db` and `weft service logs db`.',
  ],
  "a rule, whose advice stays": [
    "firewall",
    { ...at("10.0.0.4"), subject: db({ status: "paused", lastLogLine: undefined }) },
    "firewall: VERDICT db on east is paused. | ADVICE",
  ],
  "a rule in front of a healthy server": [
    "firewall",
    { ...at("10.0.0.4"), subject: db({}) },
    "firewall: VERDICT | ADVICE",
  ],
  "a misspelled name with a port": [
    "unknown-name",
    { port: 6379, isVacant: true },
    "unknown-name: VERDICT On the same network, redis listens on 6379. | Connect to redis:6379 instead.",
  ],
  "a misspelled name": [
    "unknown-name",
    { port: undefined, isVacant: true },
    "unknown-name: VERDICT Servers on its networks include redis:6379. | ADVICE",
  ],
  "an address that nobody has": [
    "no-route",
    { ...at("10.0.0.77"), port: 6379, isVacant: true },
    "no-route: VERDICT On the same network, redis listens on 6379. | Connect to redis:6379 instead.",
  ],
  "an external server, whose port a neighbor happens to have": [
    "no-listener",
    { ...at("192.0.2.1"), port: 6379 },
    "no-listener: VERDICT | ADVICE",
  ],
  "an address that has changed hands": [
    "no-listener",
    {
      ...at("10.0.0.3"),
      to: "10.0.0.3",
      neighbors: [...neighbors, { ...neighbor("old", "10.0.0.3"), addresses: [], stoppedMs: 9000 }],
    },
    "no-listener: VERDICT old had the address 10.0.0.3 until 9 seconds ago. | Addresses change, so use the name: old:5432.",
  ],
  "the wrong port of the right server": [
    "no-listener",
    { ...at("10.0.0.3"), port: 6380 },
    "no-listener: VERDICT | ADVICE",
  ],
  "localhost instead of a neighbor": [
    "no-listener",
    { ...localhost("127.0.0.1"), port: 6379 },
    "no-listener: VERDICT In a container, localhost is the container itself. If this is a health check, it needs port 3000. On the same network, redis listens on 6379. | Connect to redis:6379 instead.",
  ],
  "::1 for a server on 0.0.0.0": [
    "no-listener",
    { ...localhost("::1"), port: 3000 },
    "no-listener: VERDICT That is localhost over IPv6, which a server that listens on 0.0.0.0 does not accept. | Connect to 127.0.0.1:3000 instead of localhost, or make the server listen on IPv6 (::).",
  ],
};
for (const [title, [Cause, end, expected]] of Object.entries(cases))
  test(`explains ${title}`, () => {
    const failure = failureFinding({ cause: Cause, verdict: "VERDICT", advice: "ADVICE" });
    const base = {
      client: "app",
      to: "db",
      port: 5432,
      address: undefined,
      isToItself: false,
      isVacant: false,
      subject: undefined,
    };
    const explained = traceOf([failure, ...deadEndFindings(Cause, { ...base, neighbors, ...end })]);
    assert.equal(`${explained.Cause}: ${explained.Verdict} | ${explained.Advice}`, expected);
  });

test("points a stopped container to a neighbor only if it gave up by itself", () => {
  const adviceAfter = (code: number, address: string) => {
    const attempt = {
      outcome: "refused",
      ...at(address),
      port: 6379,
      count: 1,
      sinceFirstMs: 0,
      sinceLastMs: 0,
    } as const;
    return traceOf(ownFailure(db({ ...exited(code), failed: [attempt] }), { neighbors })).Advice;
  };
  assert.equal(adviceAfter(1, "127.0.0.1"), "Connect to redis:6379 instead.");
  assert.equal(adviceAfter(143, "127.0.0.1"), "See `weft logs db` on east.");
  assert.match(adviceAfter(143, "::1"), /^Connect to 127\.0\.0\.1:6379 instead of localhost/);
});

test("explains what a stopped container was failing to reach", () => {
  const counts = { count: 1, sinceFirstMs: 0, sinceLastMs: 0 };
  const lastSentence = (attempt: ContainerState["failed"][number], server?: Subject) =>
    traceOf(
      ownFailure(db({ ...exited(1), container: "app", failed: [attempt] }), {
        neighbors,
        server,
      }),
    ).Verdict.replace(/.*"\. ?/, "");
  const [lookup, refusal] = [
    { outcome: "unresolved", name: "db", ...counts },
    { outcome: "refused", ...at("10.0.0.3"), ...counts },
  ] as const;
  assert.equal(lastSentence(lookup), "Servers on its networks include app:3000, redis:6379.");
  assert.match(lastSentence({ ...lookup, name: "host.docker.internal" }), /not defined by default/);
  assert.equal(lastSentence(lookup, db(exited(2))), "db on east exited 5 seconds ago with code 2.");
  assert.equal(
    lastSentence(lookup, db({ networks: ["other"] })),
    "app was on network net, and db is on other.",
  );
  assert.equal(lastSentence({ ...refusal, port: 6380 }), "redis listens on 6379, not on 6380.");
  assert.equal(
    lastSentence({ ...refusal, port: 6379 }),
    "redis is listening on 6379 now, so it may have been starting.",
  );
});
