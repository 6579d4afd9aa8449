// Makes ordinary mistakes with real software, and asks about them knowing only a container's name or a URL.
import assert from "node:assert/strict";
import { Trace } from "../../../../src/api/index.ts";
import { withExample } from "../../../e2e/cluster/example-stacks.ts";
import { sharedClusterTests } from "../../../e2e/cluster/shared-cluster.ts";
import type { TestNode } from "../../../e2e/cluster/test-cluster.ts";
import { httpGet } from "../../../e2e/cluster/test-services.ts";
import { until } from "../../../e2e/until.ts";
import { debianImage, redisImage } from "../../../support/peers/debian-images.ts";

const labTest = sharedClusterTests();

/** Returns the cause, verdict and advice of a trace. */
async function answer(node: TestNode, args: string): Promise<string> {
  const { status, stdout, stderr } = await node.weft("trace", "--format", "json", ...args.split(" "));
  assert.equal(stderr, "", args);
  const { Reachable, Cause = "ok", Verdict, Advice } = Trace.parse(JSON.parse(stdout));
  assert.equal(status, Reachable ? 0 : 1);
  return `${Cause}: ${Verdict} ${Advice}`.trim();
}

const nginxProxy = () =>
  debianImage(
    ["nginx"],
    [
      {
        name: "etc/nginx/nginx.conf",
        content:
          "pid /run/nginx.pid; events {} http { server { listen 80; location / { proxy_pass http://api; } } }",
      },
      ...["var/lib/nginx/", "var/log/nginx/"].map((name) => ({ name })),
    ],
    { Cmd: ["nginx", "-g", "daemon off;"] },
  );

labTest("diagnoses what applications are failing to reach", (fixture) =>
  withExample("shop", fixture, async ({ registry, weft }) => {
    const [one, two] = fixture.nodes;
    const [nginx, redis] = [
      await registry.push("nginx:1", nginxProxy()),
      await registry.push("redis:1", redisImage()),
    ];
    await one.ok("network", "create", "-d", "overlay", "app");
    const busybox = (script: string) => ["--rootfs", "/var/lib/rootfs", "sh", "-c", script];
    const run = (name: string, ...args: readonly string[]) =>
      weft(["run", "-d", "--name", name, "--network", "app", ...args]);
    const service = (name: string, ...args: readonly string[]) =>
      one.ok(
        "service",
        "create",
        "-d",
        "--name",
        name,
        "--network",
        "app",
        "--stop-grace-period",
        "0s",
        ...args,
      );
    const retry = (...command: readonly string[]) => [
      redis,
      "sh",
      "-c",
      `while :; do ${command.join("; ")}; sleep 1; done`,
    ];
    const httpd = "echo ok > /tmp/index.html; exec httpd -f -p 0.0.0.0:80 -h /tmp";

    await run("redis", redis);
    await run("api", ...busybox(httpd));
    await run("nginx", "-p", "8088:80", nginx);
    await run("local", ...retry("redis-cli ping"));
    await run("port", ...retry("redis-cli -h redis -p 6380 ping"));
    await run("typo", ...retry("redis-cli -h reddis ping"));
    await run("once", redis, "redis-cli", "ping");
    await run("db", redis, "redis-server", "--no-such-option");
    await run(
      "fine",
      ...retry(
        "redis-server --bind 127.0.0.1 --daemonize yes",
        "redis-cli -h localhost ping",
        "redis-cli -h redis ping",
      ),
    );
    const check = ["--health-cmd", "wget -qO- http://[::1]/", "--health-interval", "2s"];
    check.push("--health-retries", "1000"); // or a trace could find the task while it is being replaced
    await service("checked", "--constraint", "node.hostname==node2", ...check, ...busybox(httpd));
    await service("three", "--replicas", "3", ...busybox(httpd));
    await until("nginx serves", async () =>
      /ok/.test(await httpGet(fixture.outside, `http://${one.ipv4}:8088/`)),
    );
    const [{ IPAddress = "" } = {}] = Object.values((await one.client.container("api")).Networks);
    await one.ok("rm", "-f", "api");
    await until("another container has the old address", async () => {
      const { status } = await one.weft(
        "run",
        "-d",
        "--name",
        "other",
        "--network",
        "app",
        "--ip",
        IPAddress,
        ...busybox("sleep 1000"),
      );
      return status === 0;
    });
    await run("api", ...busybox(httpd));
    await until("three is up", async () => (await one.client.service("three")).Running === 3);

    const stale = `nginx failed to connect to api:80 at ${IPAddress} \\(refused.* old address: api is now at`;
    const answers = {
      "node2 http://node1:8088/": `^app-failing: .*502 Bad Gateway\\. ${stale}`,
      "nginx http://api/": `^app-failing: ${stale}.* a probe to api:80 works`,
      nginx: `^app-failing: .*502 Bad Gateway\\. ${stale}`,
      local:
        "^no-listener: .*local failed to connect to 127.0.0.1:6379 .* localhost is the container itself.* Connect to redis:6379",
      port: "^no-listener: .*port failed to connect to redis:6380 .* redis listens on 6379, not on 6380",
      typo: "^unknown-name: .*typo failed to resolve reddis .* include .*redis:6379",
      once: "^app-failing: once on node1 exited .* code 1\\. once failed to connect to 127.0.0.1:6379 .* Connect to redis:6379",
      checked: "failed to connect to \\[::1\\]:80 .* Connect to 127.0.0.1:80 instead of localhost",
      "other db:6379":
        '^no-task: other cannot resolve db\\. db on node1 exited .* code 1\\. .*Last log line of db: "Bad directive',
      "other host.docker.internal:80": "host-gateway",
      [`redis ${IPAddress}:80`]: `api had the address ${IPAddress} until .* use the name: api:80`,
      "other redis:1": "^no-listener: ",
      other: "^ok: other has no failing", // the probes above weren't its own attempts
      fine: "^ok: fine has no failing",
      "fine redis:6379": "^ok: fine can reach redis at \\S+$",
      "fine http://three/":
        "^ok: fine can reach service three \\(3 tasks\\) at three:80/tcp. It responded with HTTP 200",
    };
    for (const [args, expected] of Object.entries(answers))
      assert.match(await answer(one, args), RegExp(expected), args);
    assert.match(await one.ok("trace", "fine", "redis:6379"), /^fine can reach redis at \S+$/);

    await until("status reports the failing clients", async () =>
      /container typo: keeps failing to resolve reddis/.test((await one.weft("status")).stdout),
    );
    await until("the metrics do too", async () =>
      /container="port",destination="redis:6380",outcome="refused"} 1/.test(await one.ok("metrics")),
    );
    const flows = await one.ok("flows");
    assert.match(flows, /port +redis +6380\/tcp +refused/);
    assert.match(flows, /typo +reddis +dns +unresolved/);
    assert.doesNotMatch(flows, /(fine|other) .*(refused|unanswered|unresolved)/);
    assert.doesNotMatch((await one.weft("status")).stdout, /container (fine|other)/);
    assert.doesNotMatch(two.logTail(), /"level":(40|50)/);

    await one.ok("exec", "nginx", "nginx", "-s", "reload");
    await until("nginx serves again", async () =>
      /ok/.test(await httpGet(fixture.outside, `http://${one.ipv4}:8088/`)),
    );
    assert.match(await answer(one, "nginx http://api/"), /^ok: nginx can reach api/);
    await one.ok("rm", "-f", ..."redis api nginx local port typo once db fine other".split(" "));
  }),
);
