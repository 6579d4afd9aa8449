import assert from "node:assert/strict";
import { until } from "../until.ts";
import { installNameServers, shellOn, startOn, startResolved } from "./node-programs.ts";
import { clusterTests, type TestNode } from "./test-cluster.ts";
import { httpGet, settled, webServer } from "./test-services.ts";

const clusterTest = clusterTests();

/** Runs curl directly on the node. Returns the body, or an empty string on failure. */
function curl(node: TestNode, args: string): Promise<string> {
  return shellOn(node, `curl --noproxy '*' -gs --max-time 2 ${args}`).catch(() => "");
}

async function serveOnManager(manager: TestNode, name: string, network: string, replicas = 1) {
  const options = [
    "--network",
    network,
    "--replicas",
    String(replicas),
    "--constraint",
    "node.hostname==node1",
  ];
  await manager.ok("service", "create", "--name", name, ...options, ...webServer);
  return settled(manager, name);
}

async function untilFetched(node: TestNode, args: string, tasks: readonly { readonly Name: string }[]) {
  const missing = new Set(tasks.map(({ Name }) => Name));
  await until(
    `curl ${args} reaches all tasks`,
    async () => missing.delete(await curl(node, args)) && missing.size === 0,
  );
}

async function namesFinding({ client }: TestNode): Promise<string | undefined> {
  return (await client.doctor()).find(({ Check }) => Check === "host DNS")?.Level;
}

async function leftovers(node: TestNode): Promise<readonly string[]> {
  const state = await shellOn(node, "ip -brief link; nft list tables; ss -Hltun");
  return state.split("\n").filter((line) => /weft-dns|weft-exposed|^(br|vx)-|127\.0\.0\.77/.test(line));
}

clusterTest(
  "host processes resolve a service via systemd-resolved and reach its tasks on another node",
  async ({ lab, nodes: [manager, worker], outside }) => {
    installNameServers(worker);
    await startResolved(worker, ["DNS=192.0.2.53", "DNSSEC=yes", "DNSOverTLS=yes"]);
    await until("systemd-resolved is running", () =>
      shellOn(worker, "resolvectl status").then(Boolean, () => false),
    );
    await manager.ok("network", "create", "-d", "overlay", "--ipv6", "app");
    await manager.ok("network", "create", "-d", "overlay", "other");
    const tasks = await serveOnManager(manager, "shop_web", "app", 2);
    const box = await manager.run("box", "--network", "app", "--network-alias", "alias");
    await manager.run("db", "--network", "other");

    const { stdout, stderr } = await worker.weft("network", "expose", "app");
    assert.deepEqual([stdout, stderr], ["app.weft.internal\n", ""]);
    const url = "http://shop_web.app.weft.internal/";
    for (const args of [`-4 ${url}`, `-6 ${url}`]) await untilFetched(worker, args, tasks);
    const dig = (args: string) => shellOn(worker, `dig +short ${args}`);
    assert.equal((await dig("tasks.shop_web.app.weft.internal")).split("\n").length, 2);
    assert.equal(await dig("AAAA alias.app.weft.internal"), box.address("ipv6"));
    assert.equal(await dig("+tcp @127.0.0.77 -p 153 box.app.weft.internal"), box.address("ipv4"));
    assert.equal(await dig("db.other.weft.internal"), "");
    assert.match(await worker.ok("network", "ls"), / app +overlay +global +true/);
    assert.equal(await namesFinding(worker), "ok");
    assert.deepEqual(await worker.client.drift(), []);
    assert.doesNotMatch(await shellOn(worker, "cat /run/systemd/resolve/resolv.conf"), /127\.0\.0\.77/);
    const onHost = ["weft", "run", "--rm", "--network", "host", "--rootfs", "/var/lib/rootfs"];
    assert.match(await lab.ok("exec", worker.name, ...onHost, "wget", "-qO-", url), /^shop_web\./);

    // An external host can't resolve the names or reach the VIP, even if it routes through the node.
    const vip = await dig("shop_web.app.weft.internal");
    await outside.exec("ip", "route", "add", vip, "via", worker.ipv4);
    await assert.rejects(outside.exec("curl", "--noproxy", "*", "-s", "--max-time", "1", `http://${vip}/`));
    await assert.rejects(
      outside.exec("dig", "+tries=1", "+time=1", `@${worker.ipv4}`, "-p", "153", "box.app.weft.internal"),
    );

    await manager.ok("service", "scale", "shop_web=3");
    await untilFetched(worker, url, await settled(manager, "shop_web"));

    await worker.exec("ip", "link", "delete", "weft-dns");
    await shellOn(worker, "resolvectl flush-caches");
    await until(
      "systemd-resolved uses the recreated link",
      async () => (await namesFinding(worker)) === "ok",
    );

    await lab.ok("kill", worker.name);
    await shellOn(worker, "resolvectl revert weft-dns; resolvectl flush-caches");
    await lab.ok("start", worker.name);
    await untilFetched(worker, url, await settled(manager, "shop_web"));
    assert.deepEqual(await worker.client.drift(), []);

    await manager.remove();
    await manager.ok("service", "rm", "shop_web");
    await until("the tasks are gone", async () => (await manager.ok("ps", "-aq")) === "");
    await manager.ok("network", "rm", "app");
    await until("the worker has cleaned up", async () => (await leftovers(worker)).length === 0);
    assert.doesNotMatch(await shellOn(worker, "resolvectl status"), /weft\.internal/);
  },
);

clusterTest(
  "the suggested dnsmasq config works without exposing other networks' names to containers",
  async ({ nodes: [manager, , worker] }) => {
    installNameServers(worker);
    await shellOn(worker, "rm -f /etc/resolv.conf; echo nameserver 127.0.0.1 >/etc/resolv.conf");
    await manager.ok("network", "create", "-d", "overlay", "--internal", "app");
    const tasks = await serveOnManager(manager, "web", "app");
    await worker.ok("network", "create", "own");

    const { stderr } = await worker.weft("network", "expose", "app", "own");
    const [, line] = /^weft: warning: .* (server=\S+)\n$/.exec(stderr) ?? assert.fail(stderr);
    assert.equal(await namesFinding(worker), "problem");
    await shellOn(worker, `echo '${line}' >/run/dnsmasq.conf`);
    await startOn(worker, "dnsmasq --keep-in-foreground --no-resolv --conf-file=/run/dnsmasq.conf");
    await untilFetched(worker, "http://web.app.weft.internal/", tasks);
    assert.equal(await namesFinding(worker), "ok");

    const near = await worker.run("near", "--network", "own", "--dns-search", "app.weft.internal");
    assert.equal(await shellOn(worker, "dig +short near.own.weft.internal"), near.address("ipv4"));
    const inside = (name: string) => near.exec("dig", "+short", "@127.0.0.11", name);
    assert.equal(await inside("near.own.weft.internal"), near.address("ipv4"));
    assert.deepEqual([await inside("web.app.weft.internal"), await inside("web")], ["", ""]);
    const vip = await shellOn(worker, "dig +short web.app.weft.internal");
    await assert.rejects(near.exec("curl", "--noproxy", "*", "-s", "--max-time", "1", `http://${vip}/`));

    // Network policies also apply to host processes, which are identified by the host's overlay address.
    const apply = (ingress: string) =>
      shellOn(
        manager,
        `echo '{name: closed, network: app, select: {}, ingress: [${ingress}]}' >/run/policy.yaml
      /run/weft-lab/weft policy apply -f /run/policy.yaml`,
      );
    await apply("");
    assert.equal(await curl(worker, `http://${vip}/`), "");
    const warning = (await worker.weft("network", "expose", "app")).stderr;
    const [, hostIp] = /policies on network app .* \((\S+)\)\n$/.exec(warning) ?? assert.fail(warning);
    await apply(`{from: [{cidr: ${hostIp}/32}]}`);
    assert.equal(await httpGet(worker, `http://${vip}/`), tasks[0]?.Name);
    await manager.ok("policy", "rm", "closed");

    await worker.remove();
    await shellOn(worker, "/run/weft-lab/weft down --purge --force");
    assert.deepEqual(await leftovers(worker), []);
    await shellOn(worker, "/run/weft-lab/weft up");
  },
);
