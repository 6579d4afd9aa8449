import assert from "node:assert/strict";
import { type DockerTests, serve, wait } from "./docker-fixture.ts";

/** Tests `weft trace` and `weft stats` against Docker containers. */
export const traceTests: DockerTests = {
  "traces traffic to and from Docker containers and through their published ports": async ({
    sh,
    createNetwork,
    nodes,
    major,
  }) => {
    const [one, two] = nodes;
    await createNetwork("app", "-d", "overlay", "--ipv6");
    await sh(
      `docker run -d --name web --network app -p 8080:80 ${serve}; docker run -d --name client --network app ${wait}`,
    );
    await (await two.run("far", "--network", "app")).agent;
    const verdict = async (args: string) => {
      const { Reachable, Verdict } = JSON.parse(
        (await one.weft("trace", "--format", "json", ...args.split(" "))).stdout,
      );
      return `${Reachable}: ${Verdict}`;
    };
    for (const args of [
      "client web:80",
      "far web:80 -6",
      "client far:7777/udp",
      "client far:7777 -6",
      "node2 node1:8080",
    ])
      assert.match(await verdict(args), /^true: \S+ can reach (web|far) at /, args);
    assert.equal(await verdict("far web:81"), "false: web listens on 80, not on 81.");
    await sh(
      `docker run -d --name lost --network app --stop-signal KILL box sh -c 'while :; do wget -q http://wbe; wget -q http://web:81; sleep 1; done'`,
    );
    await sh(
      `docker run --name once --network app --stop-signal KILL box sh -c 'sleep 1; wget -q http://127.0.0.1' || true`,
    );
    const { stdout: lost } = await one.weft("trace", "lost");
    for (const attempt of [/lost failed to resolve wbe/, /lost failed to connect to web:81/])
      assert.match(lost, attempt);
    assert.match(
      await verdict("once"),
      /^false: once on node1 exited .* once failed to connect to 127.0.0.1:80 .* web listens on 80/,
    );
    assert.match(
      await verdict("client once:80"),
      /once on node1 exited .* Last log line of once: "wget: can't connect/,
    );
    await sh("docker rm -f lost once");
    await sh("nsenter -n -t $(docker inspect -f '{{.State.Pid}}' web) iptables -A INPUT -p tcp -j DROP");
    assert.match(
      await verdict("node2 node1:8080"),
      /^false: In web, the rule .* in ip filter INPUT drops the probe/,
    );
    assert.match(await one.ok("stats", "web"), /\nweb +[\d.]+% +-- +[\d.]+\w+ /);
    await sh(
      `docker network create -o com.docker.network.bridge.name=own0 own; docker run -d --name apart --network own ${serve}`,
    );
    const address = await sh("docker inspect -f '{{.NetworkSettings.Networks.own.IPAddress}}' apart");
    const { stdout } = await one.weft("trace", "client", `${address}:80`);
    assert.doesNotMatch(stdout, /Remove the rule/);
    if (major >= 28)
      assert.match(stdout, /Docker isolates .*\n+Connect both containers to the same weft network/);
    await sh("docker rm -f web client apart");
  },
};
