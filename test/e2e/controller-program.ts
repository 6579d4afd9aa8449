// Helper process for restart.full.test.ts. Creates networks, sandboxes and endpoints, then runs until killed.
// Its JSON argument holds the controller options and a log path for a sandboxed process.
import { openSync } from "node:fs";
import { Controller, type ControllerOptions } from "../../src/index.ts";
import { inventoryOf } from "./inventory.ts";
import { startInSandbox } from "./sandbox-program.ts";

const { options, output } = JSON.parse(process.argv[2] ?? "") as {
  readonly options: ControllerOptions;
  readonly output: string;
}; // from the test

const controller = await Controller.open(options);
const blue = await controller.createNetwork("bridge", "blue", { ipv6: true });
const red = await controller.createNetwork("bridge", "red", { ipv6: true, internal: true });
const green = await controller.createNetwork("bridge", "green", {
  options: { "com.docker.network.bridge.enable_icc": "false", "com.docker.network.driver.mtu": "1400" },
});
const web = await controller.createSandbox("web", {
  hostname: "www",
  domainName: "example.org",
  extraHosts: { printer: "192.0.2.9" },
  endpoints: [{ network: blue, aliases: ["shop"], macAddress: "02:11:22:33:44:55" }, { network: red }],
});
await controller.createSandbox("client", {
  endpoints: [{ network: blue }, { network: green, priority: 5, interfaceName: "way0" }],
});
await controller.createSandbox("alone");
await blue.createEndpoint("spare");
// A deleted sandbox must not reappear after the restart.
const gone = await controller.createSandbox("gone", { endpoints: [{ network: blue }] });
await gone.delete();
await controller.idle();

const { pid } = startInSandbox(web, ["sh", "-c", "while :; do cat /etc/hostname; sleep 0.02; done"], {
  detached: true,
  stdio: ["ignore", openSync(output, "a"), "ignore"],
});
console.log(JSON.stringify({ pid, inventory: await inventoryOf(controller) }));
