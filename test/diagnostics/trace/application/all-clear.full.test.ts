// Asks about each service of a stack of real software, knowing only its name.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { Trace } from "../../../../src/api/index.ts";
import { withExample } from "../../../e2e/cluster/example-stacks.ts";
import { clusterTests } from "../../../e2e/cluster/test-cluster.ts";
import { until } from "../../../e2e/until.ts";
import {
  debianImage,
  nginxImage,
  postgresImage,
  redisImage,
  traefikImage,
} from "../../../support/peers/debian-images.ts";
import { appFiles, ordinaryStacks } from "./ordinary-apps.ts";

const labTest = clusterTests();

const recurring = "^app-failing: \\S+ keeps logging an error";
const answers: Readonly<Record<string, string>> = {
  t_shop:
    "^ok: .*its 3 replicas\\. Port 8000 responds to GET / with HTTP 200 OK on 3 of 3 replicas\\. Published port 8091 .* t_traefik responds to http://shop.example.org/ with HTTP 200",
  t_login: "^ok: .* HTTP 401",
  t_noisy: "^ok: ",
  t_empty: "^ok: .* HTTP 404",
  t_scanned: "^ok: ",
  t_cache: "^ok: .* Port 6379 accepts connections",
  "t_shop db:5432": "^ok: ",

  t_upstream: 'host not found in upstream "shpo',
  t_bound: "^no-listener: t_waiter\\S+ failed to connect to bound:6379 .* listens on 127.0.0.1:6379 only",
  t_label: "listens on 8000, (but Traefik connects to port|not on) 80",
  t_variable: "keeps logging an error .* no resolver defined to resolve shop.* HTTP 502",
  t_password: "keeps logging an error .* password authentication failed.* HTTP 500",
  "t_password postgres://db": `${recurring} .* password authentication failed`,
  t_at: 'could not translate host name "cret@db"',
  t_full: "keeps logging an error .* too many clients",
  t_selfsigned: "^http: Through t_traefik, http://selfsigned.example.org/ fails with HTTP 500 .* self-signed",
  t_protected: '^not-accepting: \\S+ at \\S+ accepts .* "-DENIED Redis is running in protected mode',
  t_sessions: '^not-accepting: t_protected at \\S+ accepts .* "-DENIED Redis .* write EPIPE',
  "t_sessions protected:6379": '^not-accepting: .* "-DENIED Redis',
  "t_sessions cache:6379": "^ok: ",
  t_second: "^http: .* t_second.2.\\w+ responded with HTTP 500 .*KeyError: 'SECRET_KEY'",
  t_hung: "^http: .* timed out after 7 s.* connected to t_db\\S+ at \\S+ That server does not respond",
  t_api: `${recurring} .* relation "missing" does not exist`,
  t_locked: "^not-accepting: .* connections to t_db\\S+ that have waited over 15 s",
  t_silent: "^http: (?!.*(password|missing)).* HTTP 500",
  t_local: "^no-listener: .* (localhost|127.0.0.1:8000) only",
  t_metered: "^no-listener: .* port 3000 of localhost only",
  t_migrating: "^no-(listener|task): ",
  t_done: "^ok: Job t_done is not running",
  t_crash: "^no-task: Service t_crash keeps restarting.* exited with code 1.* SECRET_KEY is not set",
  "t_shop crash:8000": "keeps restarting.* SECRET_KEY is not set",
  t_hosts: "^http: .* requests for hosts.example.org with HTTP 400",
  t_loop: "^http: .* redirects to itself",
  t_entry: "^http: t_traefik has no route for http://entry.example.org/",
  t_plain: `${recurring} .* SSL_do_handshake`,
  upload_app: `${recurring} .* too large body`,
  circle_app: "^http: .* keeps redirecting clients in a loop",
  "http://node1:8091/": "^ok: ",
  "http://t_password:8000/": "password authentication failed",
  "http://node1:8092/": "SSL_do_handshake.* 502",
};

labTest("gives no false all-clear, and no false alarm", (fixture) =>
  withExample("shop", fixture, async ({ registry, dir, weft }) => {
    const [one, two] = fixture.nodes;
    const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=app -keyout -";
    const pem = execFileSync("openssl", request.split(" "), { encoding: "utf8", stdio: "pipe" });
    const python = debianImage(["python3", "python3-psycopg2", "python3-redis"], appFiles(pem), {});
    const stacks = ordinaryStacks({
      python: await registry.push("python:1", python),
      nginx: await registry.push("nginx:1", nginxImage()),
      postgres: await registry.push("postgres:1", postgresImage()),
      redis: await registry.push("redis:1", redisImage()),
      traefik: await registry.push("traefik:1", traefikImage()),
    });
    for (const [name, stack] of Object.entries(stacks)) {
      writeFileSync(join(dir, "stack.yaml"), JSON.stringify(stack));
      await weft(`stack deploy -d -c stack.yaml --with-registry-auth --discovery-socket ${name}`.split(" "));
    }
    const broken = ["upstream", "crash", "label", "local", "migrating", "done"];
    for (const name of Object.keys(stacks.t.services).filter((name) => !broken.includes(name)))
      await until(`${name} is running`, async () => {
        await delay(200);
        const { Running, Desired } = await one.client.service(`t_${name}`);
        return Running === Desired;
      });
    // A client's failures take a minute to become a problem.
    await delay(70_000);

    const wrong: string[] = [];
    const answer = async (args: string, node = one) => {
      const started = performance.now();
      const { status, stdout, stderr } = await node.weft("trace", "--format", "json", ...args.split(" "));
      if (stdout === "") return stderr;
      const { Reachable, Cause = "ok", Verdict, Advice, OtherFindings } = Trace.parse(JSON.parse(stdout));
      assert.equal(status, Reachable ? 0 : 1);
      console.log(
        `${args} (${Math.round(performance.now() - started)} ms) ${Cause}: ${Verdict}\n  ${[Advice, ...OtherFindings].join("\n  ")}`,
      );
      return `${Cause}: ${Verdict} ${Advice}`;
    };
    for (const [args, expected] of Object.entries(answers))
      if (!RegExp(expected).test(await answer(args))) wrong.push(args);

    const requestsTo = async (service: string) =>
      (await one.ok("service", "logs", service)).match(/request from weft-trace.*/g) ?? [];
    assert.equal((await requestsTo("t_hung")).length, 1);
    assert.equal((await requestsTo("t_second")).length, 3);
    assert.match(String(await requestsTo("t_hosts")), /for hosts.example.org/);
    await answer("t_db");
    for (const service of ["t_db", "t_cache"])
      assert.doesNotMatch(
        await one.ok("service", "logs", service),
        /invalid length of startup packet|SECURITY ATTACK/,
      );
    // nginx logs an error for each 404, including those of earlier traces.
    for (let round = 0; round < 4; round++) {
      await delay(2000);
      assert.match(await answer("t_empty"), /^ok: /);
    }
    assert.match(await answer("t_shop", two), /^not-seen: .* Run the trace on a manager/);
    assert.deepEqual(wrong, []);
  }),
);
