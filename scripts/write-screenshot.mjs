// Captures docs/images/map.png from a live lab with Chromium. Run as root: npm run screenshot
import { mkdtempSync, rmdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startLabShop } from "../dist/examples/demo/lab-shop.js";
import { Shell } from "../dist/examples/demo/shell.js";
import { withMap } from "../dist/test/cli/ui/page/map-page.js";
import { startUi } from "../dist/test/cli/ui/running-ui.js";

async function capture(map) {
  await map.line("denied", "report", "db").waitFor();
  await map.panel.getByText("Missing data").waitFor({ state: "detached" });
  await (await map.rowsOf("Flows"))
    .filter({ hasText: /db\.1.*B\/s/ })
    .nth(2)
    .waitFor();
  await map.button("Tidy up").click();
  await map.card("db").click();
  await map.page.screenshot({ path: "docs/images/map.png" });
}

const dir = mkdtempSync(join(tmpdir(), "weft-screenshot-"));
const env = { WEFT_LAB: join(dir, "lab") };
const host = new Shell("/proc/self/ns/net", "host ", env);
try {
  await startLabShop(host);
  try {
    const ui = await startUi(["lab", "ui", "--no-open"], env);
    await withMap(ui.url, capture, {
      viewport: { width: 1240, height: 856 },
      deviceScaleFactor: 1.5,
    }).finally(ui.stop);
  } finally {
    await host.weft(["lab", "down"]);
  }
} finally {
  rmdirSync(dir);
}
