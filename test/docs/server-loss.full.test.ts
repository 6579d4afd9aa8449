// Follows docs/guides/server-loss.md with its own Compose files, real Traefik, and Pebble in place of Let's Encrypt.
// The tests share one deployment.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after } from "node:test";
import { WeftProcess } from "../cli/weft-program.ts";
import {
  type ClusterFixture,
  clusterTests,
  outsideAddresses,
  type TestNode,
} from "../e2e/cluster/test-cluster.ts";
import { leaderFirst } from "../e2e/cluster/test-managers.ts";
import { runningTasks, settled } from "../e2e/cluster/test-services.ts";
import { until } from "../e2e/until.ts";
import { repositoryDir } from "../support/fixture-file.ts";
import { debianImage, traefikImage } from "../support/peers/debian-images.ts";
import { registryCreds, TestRegistry } from "../support/peers/registry.ts";
import { dnsAcme, startDnsAcme } from "./dns-acme.ts";
import { HttpsLoad, summarize } from "./https-load.ts";

const guide = readFileSync(join(repositoryDir(), "docs/guides/server-loss.md"), "utf8");
const [composeFile = "", ownCertificate = ""] = Array.from(
  guide.matchAll(/^```yaml\n(.*?)^```/gms),
  ([, text]) => text,
);
const domain = "app.example.org";

/** A server that takes a second or two for each response, and drops its connections on SIGTERM. */
function slowApp() {
  const server = "server { listen 8000; access_log off; limit_rate 64; return 200 ok; }";
  const files = [
    { name: "etc/nginx/nginx.conf", content: `pid /run/nginx.pid; events {} http { ${server} }` },
    ...["var/lib/nginx/", "var/log/nginx/"].map((name) => ({ name })),
  ];
  return debianImage(["nginx"], files, { Cmd: ["nginx", "-g", "daemon off;"] });
}

interface Site extends ClusterFixture {
  /** The project directory. */
  readonly dir: string;
  /** Deploys a Compose file from the guide with a JSON override, and asserts that there are no warnings. */
  deploy(file: string, override?: object): Promise<void>;
}

const cleanups: (() => Promise<void>)[] = [];
after(async () => {
  for (const cleanup of cleanups.reverse()) await cleanup(); // before the lab checks for leaks
});
const clusterTest = clusterTests({ cleanUp: false });
let deployed: Promise<Site> | undefined;

function siteTest(name: string, work: (site: Site) => Promise<void>): void {
  clusterTest(name, async (fixture) => {
    deployed ??= setUp(fixture);
    await work(await deployed);
  });
}

async function setUp(fixture: ClusterFixture): Promise<Site> {
  const { nodes, outside } = fixture;
  await outside.exec("ip", "link", "set", "lo", "up"); // images are pushed from the registry host
  const registry = new TestRegistry(outside.netns, outsideAddresses.ipv4);
  cleanups.push(() => registry.stop());
  await registry.start();
  for (const { pid } of nodes) registry.trustOn(`/proc/${pid}/root`);
  const web = await registry.push("web:1", slowApp());
  const traefik = await registry.push("traefik:1", traefikImage());
  const { dir } = registry;
  writeFileSync(join(dir, "dns_token"), "token\n");
  cleanups.push(await startDnsAcme(outside, dir, "ann:token"));

  const weft = async (...args: readonly string[]) => {
    const process = new WeftProcess(nodes[0].socketPath, args, { cwd: dir, env: { HOME: dir } });
    const { status, stdout, stderr } = await process.end();
    assert.equal(status, 0, stdout + stderr);
    assert.doesNotMatch(stdout + stderr, /warning/i);
  };
  const deploy: Site["deploy"] = async (file, override = {}) => {
    const withImages = file.replace("build: .", `image: ${web}`).replace(/traefik:v[\d.]+/, traefik);
    writeFileSync(join(dir, "compose.yaml"), withImages);
    writeFileSync(join(dir, "test.yaml"), JSON.stringify(override));
    const files = ["-c", "compose.yaml", "-c", "test.yaml"];
    await weft("stack", "deploy", "--discovery-socket", "--with-registry-auth", ...files, "shop");
  };

  for (const { name } of nodes.slice(1)) await nodes[0].ok("node", "promote", name);
  await untilHealthy(nodes);
  await weft("login", "-u", registryCreds.user, "-p", registryCreds.password, registry.host);
  const acmeOptions = [
    "dnsChallenge.provider=httpreq",
    `dnsChallenge.resolvers=${dnsAcme.resolver}`,
    "dnsChallenge.propagation.disableChecks=true", // challtestsrv has no NS records
    `caServer=${dnsAcme.directory}`,
  ];
  const withPebble = composeFile
    .replace(/^(.*)dnsChallenge\.provider=.*/m, acmeOptions.map((option) => `$1${option}`).join("\n"))
    .replace("CF_DNS_API_TOKEN", "HTTPREQ_PASSWORD");
  const environment = {
    HTTPREQ_ENDPOINT: dnsAcme.dnsApi,
    HTTPREQ_USERNAME: "ann",
    LEGO_CA_CERTIFICATES: "/acme",
  };
  await deploy(withPebble, {
    services: { traefik: { environment, configs: ["acme"] } },
    configs: { acme: { file: "acme.crt" } },
  });
  return { ...fixture, dir, deploy };
}

/** Waits until every node is ready, and the cluster can lose a manager. */
async function untilHealthy(nodes: readonly TestNode[]): Promise<void> {
  const [{ client }] = await leaderFirst(nodes);
  await until("the cluster is healthy", async () => {
    const isReady = (await client.nodes()).every(({ Status }) => Status === "ready");
    return isReady && (await client.cluster()).Quorum.FaultTolerance === 1;
  });
}

/** Runs `work` under load, once every server has a certificate from the CA in `caFile`. */
async function underLoad(
  { outside, dir, nodes }: Site,
  caFile: string,
  work: (load: HttpsLoad) => Promise<void> = async () => {},
): Promise<void> {
  const load = new HttpsLoad(outside, domain, join(dir, caFile), nodes);
  try {
    await load.untilServedBy(nodes);
    await work(load);
  } catch (error) {
    console.error(
      (await nodes[0].weft("service", "logs", "--tail", "10", "shop_traefik").catch(() => {}))?.stdout,
    );
    throw error;
  } finally {
    await load.stop();
  }
}

interface Outage {
  readonly node: TestNode;
  readonly others: readonly [TestNode, ...TestNode[]];
  /** Such as `node1 (leader, 1 replica)`. */
  readonly title: string;
}

/** Yields each server while the site is healthy. Those with a replica go first, since losing one costs the most. */
async function* eachServer({ nodes }: Site, load: HttpsLoad): AsyncIterable<Outage> {
  const done = new Set<TestNode>();
  while (done.size < nodes.length) {
    const ranked = await leaderFirst(nodes);
    const tasks = await settled(ranked[0], "shop_web");
    const replicasOn = ({ name }: TestNode) => tasks.filter(({ Node }) => Node === name).length;
    const left = ranked.filter((node) => !done.has(node));
    const node = left.find(replicasOn) ?? left[0] ?? assert.fail();
    const [other = assert.fail(), ...rest] = nodes.filter((one) => one !== node);
    done.add(node);
    await load.untilServedBy(nodes);
    const title = `${node.name} (${node === ranked[0] ? "leader" : "follower"}, replicas: ${replicasOn(node)})`;
    yield { node, others: [other, ...rest], title };
  }
}

/** Reboots a server cleanly, and asserts that no request to another one fails from the drain until it is back. */
async function reboot(
  { lab, nodes }: Site,
  load: HttpsLoad,
  { node, others, title }: Outage,
  { drain = true } = {},
) {
  const since = Date.now();
  if (drain) await others[0].ok("node", "drain", node.name);
  await lab.ok("exec", node.name, "weft", "down", "--shutdown"); // what the systemd unit does
  await lab.ok("reboot", node.name);
  await untilHealthy(nodes);
  if (drain) await others[0].ok("node", "activate", "--rebalance", node.name);
  await settled(others[0], "shop_web");
  await load.untilServedBy(nodes);
  const requests = load.requests(others, since);
  console.log(
    `reboot of ${title}: ${summarize(requests)}. On itself, ${summarize(load.requests([node], since))}`,
  );
  const failures = requests.filter(({ error }) => error !== undefined);
  assert.deepEqual(
    failures.map(({ address, sent, error }) => `${address} after ${sent - since} ms: ${error}`),
    [],
  );
}

/** Returns the serial number of the certificate that each server presents. */
function serialNumbers({ nodes, outside, dir }: Site): Promise<readonly string[]> {
  const curl = ["-sSf", "--noproxy", "*", "--cacert", join(dir, "root.crt"), "-w", "%{certs}"];
  return Promise.all(
    nodes.map(async ({ ipv4 }) => {
      const output = await outside.exec("curl", ...curl, "--connect-to", `::${ipv4}:`, `https://${domain}`);
      return /Serial Number:(.+)/.exec(output)?.[1] ?? assert.fail(output);
    }),
  );
}

siteTest("each server gets its own certificate with the DNS-01 challenge", (site) =>
  underLoad(site, "root.crt", async () => assert.equal(new Set(await serialNumbers(site)).size, 3)),
);

siteTest("the site recovers from a power failure of each server, which keeps its certificate", (site) =>
  underLoad(site, "root.crt", async (load) => {
    const { lab, nodes, outside } = site;
    const certificates = await serialNumbers(site);
    for await (const { node, others, title } of eachServer(site, load)) {
      // The server goes silent now, and loses its processes when it is power cycled below.
      const since = Date.now();
      await outside.exec("ip", "link", "set", node.name, "down");
      await until("both replicas run on the other servers", async () => {
        const tasks = await runningTasks(others[0], "shop_web").catch(() => []); // fails during an election
        return tasks.filter(({ Node }) => Node !== node.name).length === 2;
      });
      await load.untilServedBy(others);

      await lab.ok("reboot", node.name);
      await untilHealthy(nodes);
      await load.untilServedBy(nodes);
      const requests = load.requests(others, since);
      const last = Math.max(
        since,
        ...requests.flatMap(({ error, sent }) => (error === undefined ? [] : sent)),
      );
      console.log(
        `power failure of ${title}: last failed request sent after ${(last - since) / 1000} s, ${summarize(requests)}`,
      );
    }
    assert.deepEqual(await serialNumbers(site), certificates);
  }),
);

siteTest("draining and rebooting each server fails no request to another server", (site) =>
  underLoad(site, "root.crt", async (load) => {
    for await (const outage of eachServer(site, load)) await reboot(site, load, outage);
  }),
);

siteTest("a clean reboot without a drain fails no request to another server", (site) =>
  underLoad(site, "root.crt", async (load) => {
    for await (const outage of eachServer(site, load)) return reboot(site, load, outage, { drain: false });
  }),
);

siteTest("every server serves a certificate from a secret, and a deploy renews it", async (site) => {
  const file = composeFile.slice(0, composeFile.indexOf("  traefik:\n")) + ownCertificate;
  const key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout site.key";
  const request = `req -x509 ${key} -subj /CN=${domain} -addext subjectAltName=DNS:${domain} -out site.crt`;
  for (let version = 1; version <= 2; version++) {
    execFileSync("openssl", request.split(" "), { cwd: site.dir, stdio: "pipe" });
    await site.deploy(file);
    await underLoad(site, "site.crt");
  }
});
