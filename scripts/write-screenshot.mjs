// Captures docs/images/map.png from a live lab with Chromium. Run as root: npm run generate screenshot
import { join } from "node:path";
import { startLabShop } from "../examples/demo/lab-shop.ts";
import { Shell } from "../examples/demo/shell.ts";
import { TestLab } from "../test/cli/lab/test-lab.ts";
import { withMap } from "../test/cli/ui/page/map-page.ts";
import { startUi } from "../test/cli/ui/running-ui.ts";
import { makeBusyboxRoot } from "../test/containers/runtime/busybox-root.ts";
import { startNameServer } from "../test/e2e/cluster/docker/docker-fixture.ts";
import { addDocker, addPodman, podman5Release, shell, startPodmanApi } from "../test/e2e/cluster/engines.ts";
import { LabNetns, outsideAddresses, TestNode } from "../test/e2e/cluster/test-cluster.ts";

/** A lab has no upstream DNS server, which `weft doctor` reports as a warning on every node. */
async function addUpstreamDns(lab, gateway) {
  await startNameServer(gateway);
  for (const node of lab.nodes)
    await shell(lab, node, `echo nameserver ${outsideAddresses.ipv4} > /etc/resolv.conf`);
}

/** Adds Docker and Podman containers that use the shop's services. One of them dials the wrong port. */
async function addEngineClients(lab) {
  const [, two, three] = lab.nodes.map((node) => new TestNode(lab, node));
  const poll = (url) => `--stop-signal KILL box sh -c 'while sleep 1; do wget -qO /dev/null ${url}; done'`;
  for (const { name } of [two, three]) makeBusyboxRoot(join(lab.dir, "nodes", name));
  await addDocker(lab, two);
  await addPodman(lab, three, podman5Release);
  await startPodmanApi(lab, three);
  await shell(
    lab,
    two,
    `docker run -d --name worker --network front --network back ${poll("http://cache:6379")}`,
  );
  await shell(lab, two, `docker run -d --name mailer --network back ${poll("http://cache:6380")}`);
  await shell(lab, three, `podman run -d --name monitor --network front ${poll("http://proxy")}`);
}

async function capture(map) {
  await map.line("denied", "report", "db").waitFor({ state: "attached" });
  await map.line("allowed", "worker", "cache").waitFor({ state: "attached" });
  await map.line("allowed", "monitor", "proxy").waitFor({ state: "attached" });
  await map.line("refused", "mailer", "cache").waitFor({ state: "attached" });
  await map.panel.getByRole("heading", { name: "container mailer" }).waitFor();
  await (await map.rowsOf("Flows"))
    .filter({ hasText: /db\.1.*B\/s/ })
    .nth(2)
    .waitFor();
  await map.button("Tidy up").click();
  await map.page.screenshot({ path: "docs/images/map.png" });
}

const lab = new TestLab();
const env = { WEFT_LAB: lab.dir };
const gateway = new LabNetns(join(lab.dir, "run/netns/switch"));
try {
  await startLabShop(new Shell(env));
  await addUpstreamDns(lab, gateway);
  await addEngineClients(lab);
  const ui = await startUi(["lab", "ui", "--no-open"], env);
  await withMap(ui.url, capture, { viewport: { width: 1240, height: 886 }, deviceScaleFactor: 1.5 }).finally(
    ui.stop,
  );
} finally {
  await gateway.end();
  await lab.remove();
}
