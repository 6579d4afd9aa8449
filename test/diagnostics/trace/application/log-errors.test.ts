import assert from "node:assert/strict";
import { test } from "node:test";
import {
  excerptOf,
  isError,
  mentionsServer,
  recurringErrors,
  sharesMessage,
} from "../../../../src/diagnostics/trace/application/log-errors.ts";

const now = 1_000_000;
const linesAt = (secondsAgo: number, ...texts: readonly string[]) =>
  texts.map((Text) => ({ Time: new Date(now - 1000 * secondsAgo).toISOString(), Text }));

test("recognizes the ways in which programs report an error", () => {
  for (const line of [
    '2027/01/09 10:00:00 [error] 7#7: *1 no resolver defined to resolve api, request: "GET / HTTP/1.1"',
    'FATAL:  password authentication failed for user "app"',
    "[ioredis] Unhandled error event: Error: write EPIPE",
    "KeyError: 'SECRET_KEY'",
    '{"level":"error","msg":"query"}',
    "[CRITICAL] WORKER TIMEOUT (pid:8)",
    '10.0.0.1 - - [09/Jan/2027] "GET /api HTTP/1.1" 502 157',
    "GET /api 500 3.1 ms",
    "-DENIED Redis is running in protected mode",
    "-ERR max number of clients reached",
  ])
    assert.ok(isError(line), line);
});

test("ignores lines that only have the words of an error", () => {
  for (const line of [
    '10.0.0.1 - - [09/Jan/2027] "GET /error HTTP/1.1" 404 157',
    '{"error":null}',
    "0 errors",
    "batch done: processed=5 failed=0",
    "12 sent, 0 failed",
    'level=info msg="retried a failed job"',
    "INFO cleaned up invalid sessions",
    "LOG:  could not receive data from client",
  ])
    assert.ok(!isError(line), line);
});

test("quotes a log's last message and its errors, without stack frames or colors", () => {
  const excerpt = (...texts: string[]) => {
    const { lastLogLine, errors } = excerptOf(linesAt(2, ...texts), now);
    return [lastLogLine, ...errors.map(({ text, agesMs }) => `${text} ${agesMs}`)];
  };
  assert.deepEqual(excerpt("TypeError: x", "    at main", "}", "", "Node.js v20.1.0"), [
    "TypeError: x",
    "TypeError: x 2000",
  ]);
  assert.deepEqual(excerpt("\x1b[31mFATAL: no entry\x1b[0m", "GET / 200"), [
    "GET / 200",
    "FATAL: no entry 2000",
  ]);
  assert.deepEqual(excerpt("Traceback (most recent call last):", '  File "a"', "db.UndefinedTable: users"), [
    "db.UndefinedTable: users",
    "db.UndefinedTable: users 2000",
  ]);
});

const recurrences: Readonly<
  Record<string, readonly [secondsAgo: number[], probes: number[], expected: boolean]>
> = {
  "an error with every request": [[17, 12, 7, 2], [], true],
  "an error every minute": [[170, 110, 50], [], true],
  "retries that back off": [[39, 37, 33, 25, 9], [], true],
  "a one-off error": [[1], [], false],
  "a burst": [[2, 2, 1.9, 1.8, 1], [], false],
  "start-up noise that has stopped": [[40, 38, 36, 34, 32], [], false],
  "start-up noise and a later one-off": [[80, 79, 78, 77, 20], [], false],
  "errors that earlier traces caused": [[12, 7, 2], [12.1, 7.1, 2.1], false],
  "an error that also occurs without a trace": [[17, 12, 7, 4, 2], [7.1], true],
};
for (const [title, [ages, probes, expected]] of Object.entries(recurrences))
  test(`${expected ? "reports" : "ignores"} ${title}`, () => {
    const { errors } = excerptOf(
      ages.flatMap((age) => linesAt(age, `ERROR request ${age}f failed`)),
      now,
    );
    const sinceProbesMs = probes.map((seconds) => 1000 * seconds);
    assert.equal(recurringErrors({ errors, sinceProbesMs }).length, Number(expected));
  });

test("keeps a recurring error among many others, and prefers it to the access log", () => {
  const recurring = [14, 9, 4].flatMap((age) => linesAt(age, "Error: no table", '"GET / HTTP/1.1" 500'));
  const others = Array.from({ length: 200 }, (_, at) => linesAt(1, `Error: ${"x".repeat(at)}`)).flat();
  const { errors } = excerptOf([...recurring, ...others], now);
  assert.deepEqual(
    recurringErrors({ errors, sinceProbesMs: [] }).map(({ text }) => text),
    ["Error: no table"],
  );
});

test("takes an error about a missing page for a failure only if no other request succeeds", () => {
  const kindNextTo = (other: string) => {
    const missing = ['[error] open() failed, request: "GET /x HTTP/1.1"', '10.0.0.9 "GET /x HTTP/1.1" 404 9'];
    return excerptOf(linesAt(1, ...missing, other), now).errors[0]?.kind;
  };
  assert.equal(kindNextTo('10.0.0.9 "GET / HTTP/1.1" 200 9'), "rejection");
  assert.equal(kindNextTo('127.0.0.1 "GET / HTTP/1.1" 200 9'), "message");
  assert.equal(kindNextTo('10.0.0.2 "GET / HTTP/1.1" 200 9 "weft-trace"'), "message");
});

test("tells a server's name or address from other words", () => {
  const mentions = (line: string) => mentionsServer(line, ["app"], ["10.0.0.5"]);
  for (const line of [
    'server at "app" failed',
    "dial app:80",
    "http://app/x",
    "to 10.0.0.5:80",
    "at 10.0.0.5.",
  ])
    assert.ok(mentions(line), line);
  for (const line of [
    "ERROR in app: Exception",
    "GET /app",
    '"app.py"',
    "my-app:80",
    "10.0.0.50",
    "110.0.0.5",
  ])
    assert.ok(!mentions(line), line);
});

test("recognizes a server's message in its client's log", () => {
  const server = '2027-01-09 [71] FATAL:  password authentication failed for user "app"';
  assert.ok(sharesMessage('error: password authentication failed for user "app"', server));
  assert.ok(!sharesMessage("Error: authentication failed", server));
});

test("takes a quick run of redirects for one request as a loop, but no other redirects", () => {
  const entry = (path, status) => `10.0.0.1 - - "GET ${path} HTTP/1.1" ${status} 0`;
  const kindsOf = (visit) =>
    recurringErrors({ ...excerptOf([40, 20, 1].flatMap(visit), now), sinceProbesMs: [] }).map(
      ({ kind }) => kind,
    );
  const times = (count, ...entries) => Array(count).fill(entries).flat();
  assert.deepEqual(
    kindsOf((ago) => linesAt(ago, ...times(20, entry("/", 301)))),
    ["loop"],
  );
  assert.deepEqual(
    kindsOf((ago) => linesAt(ago, ...times(20, entry("/", 302), entry("/login", 200)))),
    [],
  );
  assert.deepEqual(
    kindsOf((ago) => linesAt(ago, ...times(20, entry("/", 304)))),
    [],
  );
  assert.deepEqual(
    kindsOf((ago) => [12, 9, 6, 3, 0].flatMap((more) => linesAt(ago + more, entry("/", 301)))),
    [],
  );
});
