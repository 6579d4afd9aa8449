import assert from "node:assert/strict";
import { test } from "node:test";
import { until } from "../e2e/until.ts";
import { withLaptop } from "./laptop.ts";

const timeoutSeconds = 10;

test("systemd restarts a frozen daemon without stopping containers, and leaves a healthy one alone", () =>
  withLaptop(
    async ({ hosts }) => {
      const { run } = hosts.a;
      const show = (property: string) => run(`systemctl show --value -p ${property} weft`).trim();
      const fedAt = () => Number(show("WatchdogTimestampMonotonic")) / 1e6;
      run(`mkdir -p /etc/systemd/system/weft.service.d
        printf '[Service]\\nWatchdogSec=${timeoutSeconds}\\n' > /etc/systemd/system/weft.service.d/watchdog.conf
        systemctl daemon-reload && systemctl restart weft
        weft cluster init
        weft run -d --name idle --rootfs / sleep 1000`);
      const container = run("pidof sleep");
      const start = fedAt();
      await until("the daemon has outlasted two timeouts", () => fedAt() > start + 2 * timeoutSeconds);
      assert.equal(show("NRestarts"), "0");

      run(`kill -STOP ${show("MainPID")}`);
      await until(
        "the daemon has restarted",
        () => show("NRestarts") === "1" && show("SubState") === "running",
      );
      assert.match(run("journalctl -u weft"), /Failed with result 'watchdog'/);
      assert.equal(run("weft ps --format '{{.Names}}'"), "idle\n");
      assert.equal(run("pidof sleep"), container);
    },
    { isInstalled: true },
  ));
