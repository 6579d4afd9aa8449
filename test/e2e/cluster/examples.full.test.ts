// Runs the stacks in examples/ on nodes with neither Docker nor Podman.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { condaDir } from "../../support/peers/conda.ts";
import { nginxImage, traefikImage } from "../../support/peers/debian-images.ts";
import { startServer } from "../../support/peers/programs.ts";
import { makeCertificate } from "../../support/peers/registry.ts";
import { until } from "../until.ts";
import { runShopScenario, withExample } from "./example-stacks.ts";
import { clusterTests, type LabNetns, outsideAddresses } from "./test-cluster.ts";
import { httpGet, runningTasks } from "./test-services.ts";

const clusterTest = clusterTests();

clusterTest(
  "examples/shop drops no requests during an update, secret rotation, rollback or drain",
  async (fixture) => {
    await runShopScenario(fixture);
    assert.equal(await fixture.nodes[1].ok("volume", "ls", "-q"), "shop_data");
  },
);

/** Starts Pebble, Let's Encrypt's ACME test server, with DNS that resolves every name to `address`. */
async function startAcme({ netns }: LabNetns, dir: string, address: string) {
  const at = (name: string) => join(dir, name);
  makeCertificate(dir, "acme", outsideAddresses.ipv4);
  const pebble = {
    ...{
      listenAddress: `${outsideAddresses.ipv4}:14000`,
      managementListenAddress: "127.0.0.1:15000",
      httpPort: 80,
      tlsPort: 443,
    },
    ...{ certificate: at("acme.crt"), privateKey: at("acme.key") },
  };
  writeFileSync(at("pebble.json"), JSON.stringify({ pebble }));
  const onlyDns = ["-http01", "", "-https01", "", "-tlsalpn01", "", "-defaultIPv6", ""];
  // Disable the delays and random nonce rejections that Pebble injects by default.
  const pebbleEnv = ["PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0"];
  const servers = [
    await startServer(netns, "pebble-challtestsrv", [...onlyDns, "-defaultIPv4", address], "Starting"),
    await startServer(
      netns,
      "env",
      [...pebbleEnv, "pebble", "-config", at("pebble.json"), "-dnsserver", "127.0.0.1:8053"],
      "directory available",
    ),
  ];
  return () => Promise.all(servers.map((server) => server.stop()));
}

clusterTest(
  "stock Traefik gets a certificate, drops no requests in an update, and survives a daemon restart",
  async (fixture) => {
    const { lab, nodes, outside } = fixture;
    const [one, two] = nodes;
    await withExample("front-door", fixture, async ({ registry, dir, weft, override }) => {
      const stopAcme = await startAcme(outside, dir, two.ipv4);
      try {
        override({
          services: {
            traefik: {
              image: await registry.push("traefik:1", traefikImage()),
              environment: { LEGO_CA_CERTIFICATES: "/acme" },
              configs: ["acme"],
            },
            site: {
              image: await registry.push("nginx:1", nginxImage()),
              deploy: { update_config: { monitor: "0s" } },
            },
          },
          configs: { acme: { file: "acme.crt" } },
        });
        const variables = {
          EMAIL: "ann@example.org",
          ACME_SERVER: `https://${outsideAddresses.ipv4}:14000/dir`,
        };
        const deploy = (DOMAIN: string) =>
          weft(
            [
              "stack",
              "deploy",
              "-q",
              "--with-registry-auth",
              "--discovery-socket",
              "-c",
              "compose.yaml",
              "-c",
              "test.yaml",
              "door",
            ],
            { ...variables, DOMAIN },
          );
        assert.doesNotMatch(await deploy("shop.example.org"), /warning/);

        const root = join(dir, "root.crt");
        const curl = ["--silent", "--show-error", "--fail", "--noproxy", "*", "--max-time", "20"];
        writeFileSync(
          root,
          await outside.exec("curl", ...curl, "--insecure", "https://127.0.0.1:15000/roots/0"),
        );
        const get = (domain: string) =>
          outside.exec(
            "curl",
            ...curl,
            "--cacert",
            root,
            "--resolve",
            `${domain}:443:${two.ipv4}`,
            `https://${domain}/`,
          );
        let last = "";
        const isServed = (domain: string) => async () => {
          last = await get(domain).catch(String);
          return /^[0-9a-f]{12}$/.test(last);
        };
        await until("the site has a certificate", isServed("shop.example.org"), () => last);

        let isUpdated = false;
        const update = weft(["service", "update", "-q", "--force", "door_site"]).finally(() => {
          isUpdated = true;
        });
        const hosts = new Set<string>();
        let requests = 0;
        try {
          for (; !isUpdated && requests < 10_000; requests++) hosts.add(await get("shop.example.org"));
        } finally {
          await update;
        }
        assert.ok(hosts.size > 1, [...hosts].join());
        console.log(`${requests} requests, none failed`);

        const before = await runningTasks(one, "door_traefik");
        await lab.ok("kill", one.name);
        await lab.ok("start", one.name);
        await deploy("new.example.org");
        await until("Traefik serves the new domain", isServed("new.example.org"), () => last);
        assert.deepEqual(await runningTasks(one, "door_traefik"), before);
        await weft(["stack", "rm", "door"]);
      } finally {
        await stopAcme();
      }
    });
  },
);

clusterTest(
  "stock Prometheus discovers nodes, services and tasks, and scrapes the tasks",
  async ({ nodes: [one], outside }) => {
    await one.ok("network", "create", "-d", "overlay", "watched");
    const serve = "echo 'orders 1' > /tmp/metrics; exec httpd -f -h /tmp";
    const create = ["service", "create", "-q", "--network", "watched", "--stop-grace-period", "0s"];
    await one.ok(
      ...create,
      ..."--name web --replicas 3 --label job=shop --rootfs /var/lib/rootfs sh -c".split(" "),
      serve,
    );
    const jobs = ["nodes", "services", "tasks"].map((role) => ({
      job_name: role,
      scrape_interval: "1s",
      dockerswarm_sd_configs: [{ host: "unix:///var/run/docker.sock", role, refresh_interval: "1s" }],
      relabel_configs: [{ source_labels: ["__meta_dockerswarm_service_label_job"], target_label: "team" }],
    }));
    await one.client.createConfig({
      Name: "prometheus.yml",
      Data: btoa(JSON.stringify({ scrape_configs: jobs })),
    });
    await one.ok(
      ...[
        ...create,
        "--name",
        "prometheus",
        "--constraint",
        "node.role==manager",
        "--config",
        "prometheus.yml",
        "-p",
        "9090:9090",
      ],
      ...[
        "--user",
        "nobody",
        "--workdir",
        "/tmp",
        "-v",
        "/run/weft/discovery/docker.sock:/var/run/docker.sock",
      ],
      ...[
        "-v",
        `${join(condaDir("prometheus"), "bin/prometheus")}:/prometheus`,
        ..."--rootfs / /prometheus --config.file=/prometheus.yml".split(" "),
      ],
    );
    for (const [query, count] of [
      ['up{job="nodes"}', 3],
      ['up{job="services",team="shop"}', 1],
      ['orders{job="tasks",team="shop"}', 3],
    ] as const) {
      let response = "";
      const isFound = async () => {
        response = await httpGet(
          outside,
          `http://${one.ipv4}:9090/api/v1/query?query=${encodeURIComponent(`count(${query})`)}`,
        );
        return response.includes(`,"${count}"]`);
      };
      await until(`${query} has ${count} series`, isFound, () => response);
    }
  },
);
