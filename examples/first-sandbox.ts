// libnetwork's introductory example, ported to weft: join an endpoint on a new network to a sandbox.
// Run as root, passing a state directory: node examples/first-sandbox.ts /var/lib/weft-example
import { Controller } from "../src/index.ts";

const dir = process.argv[2] ?? "/var/lib/weft-example";

// Open one controller per host. It stores its state in `dir` and doesn't need the daemon.
const controller = await Controller.open({ root: dir, drivers: { bridge: {} } });

// Create a network with the bridge driver. A free subnet is allocated automatically.
const network = await controller.createNetwork("bridge", "network1");

// Creating an endpoint allocates its addresses. It has no interface until it joins a sandbox.
const endpoint = await network.createEndpoint("Endpoint1");

// A sandbox holds a container's network namespace and files such as /etc/hosts.
const sandbox = await controller.createSandbox("container1", { hostname: "test", domainName: "example.org" });

// Joining sets up the interface, addresses, default route and DNS in the sandbox.
await endpoint.join(sandbox);

const info = await endpoint.info();
console.log(
  `Joined endpoint ${endpoint.name} (${info.macAddress}) to sandbox ${sandbox.containerId} (${sandbox.key})`,
);

// Clean up. Otherwise everything persists after this process exits.
await controller.purge();
