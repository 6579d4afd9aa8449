// Checks that names in a stack keep their Compose meaning. Shared by the built-in runtime, Docker and Podman.
import { mkdirSync, writeFileSync } from "node:fs";
import { installLibcClients } from "../../support/libc-client.ts";
import { until } from "../until.ts";
import { running } from "./docker/compose-cases.ts";
import type { ClusterFixture } from "./test-cluster.ts";
import { httpGet } from "./test-services.ts";

interface Spelling {
  /** The name that the server listens on, and that the previous service's health check calls. */
  readonly name: string;
  readonly keys?: object;
  readonly deploy?: object;
}

const dnsrr = { endpoint_mode: "dnsrr" };

/** Each service is healthy only once it reaches the next one, and the last one needs the first. */
const ring: Readonly<Record<string, Spelling>> = {
  plain: { name: "plain", keys: { ports: ["8080:80"], networks: ["default", "extra"] } },
  same: { name: "same", keys: { hostname: "same", domainname: "example.test", depends_on: ["plain"] } },
  other: { name: "elsewhere", keys: { hostname: "elsewhere" }, deploy: { endpoint_mode: "vip" } },
  Upper: { name: "NAMES_upper", deploy: dnsrr },
  named: { name: "fixed", keys: { container_name: "fixed", hostname: "named" }, deploy: dnsrr },
  aliased: {
    name: "alias",
    keys: { networks: { default: { aliases: ["alias"] } }, hostname: "slot-{{.Task.Slot}}" },
    deploy: { replicas: 2 },
  },
};

/** Binds the first address of `name` in both C libraries, which must be the task's own on the very first try. */
const serve = (name: string) => `for libc in glibc musl; do
  found=$(/clients/bin/$libc-client 1 0 ${name} | sed 's/.*[ :]//')
  ip address | grep -q "inet $found/" || { echo "$libc: ${name} is '$found'"; exit 1; }
done
echo $VERSION > /tmp/index.html; exec httpd -f -h /tmp -p $found:80`;

/** Deploys the ring across the nodes, which need the `box` image, and then updates it start-first. */
export async function checkStackNames({ nodes, outside }: ClusterFixture): Promise<void> {
  const [manager] = nodes;
  for (const { pid } of nodes) {
    mkdirSync(`/proc/${pid}/root/var/lib/clients/bin`, { recursive: true });
    await installLibcClients(`/proc/${pid}/root/var/lib/clients`);
  }
  const spellings = Object.entries(ring);
  for (const VERSION of ["1", "2"]) {
    const services = spellings.map(([service, { name, keys, deploy }], index) => {
      const next = spellings[(index + 1) % spellings.length]?.[1].name;
      const settings = {
        ...keys,
        environment: { VERSION },
        volumes: ["/var/lib/clients:/clients:ro"],
        healthcheck: { test: `wget -qO- http://${next}/`, interval: "1s", retries: 60 },
        deploy: {
          ...deploy,
          placement: { constraints: [`node.hostname==${nodes[index % nodes.length]?.name}`] },
          restart_policy: { condition: "none" },
          update_config: { order: "start-first", monitor: "0s" },
        },
      };
      return [service, running(serve(name), settings)];
    });
    const file = `/proc/${manager.pid}/root/var/lib/names.yaml`;
    writeFileSync(file, JSON.stringify({ services: Object.fromEntries(services), networks: { extra: {} } }));
    await manager.ok("stack", "deploy", "--resolve-image", "never", "-c", file, "names");
    await until(
      `the published port serves version ${VERSION}`,
      async () => (await httpGet(outside, `http://${nodes[1].ipv4}:8080/`)) === VERSION,
    );
  }
  await manager.ok("stack", "rm", "names");
}
