import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { DockerEngine } from "../support/peers/docker-engine.ts";
import { type DockerRelease, dockerReleases } from "../support/peers/docker-releases.ts";
import { withDockerd } from "../support/peers/dockerd.ts";
import { changedRules, foreignRules } from "../support/peers/firewalls.ts";
import { runProgram } from "../support/peers/programs.ts";
import type { Agent } from "./agent.ts";
import { addressesOf } from "./sandbox-addresses.ts";
import { linksIn, withHost } from "./test-host.ts";
import { until } from "./until.ts";
import { hostAddresses, joinToHost, outsideAddresses } from "./uplink.ts";

/** The rule that weft adds to Docker's FORWARD chain, as printed by iptables. */
const ownRule = /^\+ ip6? filter: -A FORWARD -m mark --mark 0x1000000\/0x1000000 -j ACCEPT$/;

/** A container command that serves HTTP on port 80. */
const command = ["sh", "-c", "echo docker > /tmp/index.html; exec httpd -f -h /tmp"];

/** Asserts that a weft sandbox cannot reach unpublished ports on any kind of Docker network. */
async function assertIsolated(engine: DockerEngine, box: Agent): Promise<void> {
  const networks = [
    { name: "plain" },
    { name: "secret", internal: true },
    { name: "apart", options: { "com.docker.network.bridge.enable_icc": "false" } },
  ];
  for (const network of networks) await engine.createNetwork(network);
  for (const network of ["bridge", ...networks.map(({ name }) => name)]) {
    const container = await engine.run({ name: `on-${network}`, network, command });
    const address = await engine.address(container, network);
    const fetch = () => engine.exec(container, "wget", "-qO-", `http://${address}/`).catch(() => "");
    await until(`the container on ${network} is serving HTTP`, async () =>
      (await fetch()).includes("docker"),
    );
    assert.equal(await box.unreached(address, "tcp", 80), "timeout", network);
  }
}

const sideBySide = (t: TestContext, release: DockerRelease) =>
  withHost(
    async (host) => {
      await joinToHost(host);
      const { controller, netns } = host;
      const network = await controller.createNetwork("bridge", "net", { ipv6: true });
      const endpoints = [{ network }];
      const web = await controller.createSandbox("web", { ports: ["8080:7777"], endpoints });
      const sandbox = await controller.createSandbox("box", { endpoints });
      const [box, outside] = [await host.agent(sandbox), await host.agent(host.outside)];
      await host.agent(web);
      const checkWeft = async () => {
        await outside.reach(hostAddresses.ipv4, "tcp", 8080);
        await outside.reach(hostAddresses.ipv6, "tcp", 8080);
        assert.equal(await box.reach(outsideAddresses.ipv4), hostAddresses.ipv4);
        for (const address of Object.values(await addressesOf(web))) await box.reach(address);
      };
      await checkWeft();
      // Set Docker's usual DROP policy by hand. Docker skips it because weft already enabled forwarding.
      netns.exec("iptables", "-P", "FORWARD", "DROP");
      await withDockerd(
        netns.path,
        { "userland-proxy": false },
        async ({ engine }) => {
          t.diagnostic(`Docker ${await engine.version()}`);
          const container = await engine.run({ name: "nginx", ports: { "80/tcp": "8090" }, command });
          const checkDocker = async () => {
            const fetch = () =>
              runProgram(host.outside.path, "busybox", [
                "wget",
                "-qO-",
                `http://${hostAddresses.ipv4}:8090/`,
              ]);
            await until(
              "the Docker container responds",
              async () => (await fetch().catch(() => "")) === "docker\n",
            );
            const ping = ["ping", "-c", "1", "-W", "5", outsideAddresses.ipv4];
            assert.match(await engine.exec(container, ...ping), /1 packets received/);
          };
          await until("weft's rule is last in Docker's chain", () =>
            /0x1000000 -j ACCEPT\s*$/.test(netns.exec("iptables", "-S", "FORWARD")),
          );
          await checkWeft();
          await checkDocker();
          // weft and Docker containers can reach each other's published ports and nothing else.
          const page = await host.output(
            sandbox,
            "busybox",
            "wget",
            "-qO-",
            `http://${hostAddresses.ipv4}:8090/`,
          );
          assert.equal(page, "docker\n");
          await engine.exec(container, "nc", "-w", "30", hostAddresses.ipv4, "8080", "-e", "true");
          await assertIsolated(engine, box);
          const { ipv4 } = await addressesOf(web);
          await assert.rejects(engine.exec(container, "nc", "-w", "2", ipv4, "7777"));

          // weft must leave Docker's rules alone, apart from adding one accept rule per address family.
          const before = (await foreignRules(netns.path)).filter((line) => !line.includes("0x1000000"));
          const second = await controller.createNetwork("bridge", "second");
          const more = await controller.createSandbox("more", {
            ports: ["8081:80"],
            endpoints: [{ network: second }],
          });
          await more.delete();
          await second.delete();
          await controller.idle();
          const changed = changedRules(before, await foreignRules(netns.path));
          assert.ok(changed.length > 0);
          for (const line of changed) assert.match(line, ownRule);

          // Flush weft's table. weft should restore it promptly without disrupting Docker.
          const { repairs } = controller.repairs;
          netns.exec("nft", "flush", "table", "inet", "weft");
          await until("weft repairs its rules", () => controller.repairs.repairs > repairs);
          await checkWeft();
          await checkDocker();
        },
        release,
      );
      await checkWeft();
      await controller.purge();
      assert.doesNotMatch(netns.exec("iptables-save"), /0x1000000/);
      // Clean up what Docker leaves behind.
      netns.exec("nft", "flush", "ruleset");
      for (const link of linksIn(netns))
        if (/^(docker0|br-)/.test(link)) netns.exec("ip", "link", "delete", link);
    },
    { selfRepair: true },
  );

for (const release of dockerReleases)
  test(`coexists with Docker (${release.suite}) and keeps weft and Docker networks isolated`, (t) =>
    sideBySide(t, release));
