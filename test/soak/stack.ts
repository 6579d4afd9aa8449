import { outsideAddresses } from "../e2e/cluster/test-cluster.ts";

/** Where the containers write the records that checker.ts reads, relative to each node's /var/lib. */
export const recordsDir = "soak";

/** Runs `setup`, then records the container's addresses and runs `repeat` every two seconds. */
function script(setup: string, repeat = ":"): readonly string[] {
  const text = `trap exit TERM; ${setup}
    while :; do
      read now _ < /proc/uptime
      ip -o address show scope global | while read _ _ _ address _; do echo "held $TASK $address $now"; done
      ${repeat}
      sleep 2 & wait $!
    done >> /records/log`;
  return ["sh", "-c", text.replaceAll("$", "$$$$")];
}

const listen = (port: number) =>
  `nc -ll -p ${port} -e sh -c 'read who && echo "reached ${port} $who" >> /records/log' &`;
const call = (port: number, who: string) =>
  `(echo ${who} $TASK | timeout 2 nc vault ${port} >/dev/null 2>&1 &)`;

/**
 * Returns a Compose file in which `release` replaces every web and intruder task. They share a small subnet, so
 * they keep inheriting each other's addresses, but only web may connect to the vault's private port.
 */
export function soakStack(
  images: { readonly busybox: string; readonly postgres: string },
  release: number,
): object {
  const deploy = (replicas: number) => ({
    replicas,
    update_config: { parallelism: 6, monitor: "0s", order: "start-first" },
    restart_policy: { delay: "1s" },
  });
  const busybox = (replicas: number, RELEASE: number, command: readonly string[]) => ({
    image: images.busybox,
    command,
    environment: { TASK: "{{.Task.Name}}", RELEASE },
    volumes: [`/var/lib/${recordsDir}:/records`],
    "x-weft-failover": "auto", // each node has its own log, which must not pin the tasks
    deploy: deploy(replicas),
  });
  return {
    services: {
      db: {
        image: images.postgres,
        ports: ["5432:5432"],
        environment: { RELEASE: Math.floor(release / 10) },
        deploy: { update_config: { monitor: "0s" }, restart_policy: { delay: "1s" } },
      },
      web: {
        ...busybox(
          24,
          release,
          script(`echo $RELEASE > /tmp/index.html; httpd -h /tmp; ${call(9000, "web")}`),
        ),
        ports: ["8080:80"],
      },
      intruder: busybox(8, release, script(":", `${call(9000, "intruder")}; ${call(9001, "intruder")}`)),
      vault: busybox(2, Math.floor(release / 3), script(`${listen(9000)} ${listen(9001)}`)),
    },
    networks: { default: { ipam: { config: [{ subnet: "10.99.0.0/24" }] } } },
    "x-weft-policies": [
      {
        name: "vault",
        network: "default",
        select: { service: "vault" },
        ingress: [{ from: [{ service: "web" }], ports: [9000] }, { ports: [9001] }],
      },
      {
        name: "db",
        network: "default",
        select: { service: "db" },
        ingress: [{ from: [{ cidr: outsideAddresses.ipv4 }] }],
      },
    ],
  };
}

/** The body of every response from the site. */
export const sitePage = "site";

/**
 * Returns a Compose file for a stateless site with default settings: one nginx in front of another, with one replica
 * each and no health check. `image` is an nginx that responds with `sitePage`. A new `release` replaces both tasks.
 */
export function siteStack(image: string, release: number): object {
  const environment = { RELEASE: release };
  const content = "pid /run/nginx.pid; events {} http { server { location / { proxy_pass http://api; } } }";
  return {
    services: {
      proxy: {
        image,
        environment,
        ports: ["8081:80"],
        configs: [{ source: "nginx", target: "/etc/nginx/nginx.conf" }],
        depends_on: ["api"],
      },
      api: { image, environment },
    },
    configs: { nginx: { content } },
  };
}
