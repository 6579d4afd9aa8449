import { execFileSync } from "node:child_process";
import { debianDir } from "../../support/peers/debian-suite.ts";
import type { TestNode } from "./test-cluster.ts";

/** Runs a shell script in a node's namespaces and returns its output. Throws on failure. */
export function shellOn(node: TestNode, script: string): Promise<string> {
  return node.exec("nsenter", ...nsenterArgs(node), "sh", "-ec", script);
}

function nsenterArgs({ pid }: TestNode): readonly string[] {
  return ["--target", String(pid), "--mount", "--pid", "--root", "--wd"];
}

/** Starts a server on a node for the lifetime of the lab. Returns its PID inside the node. */
export function startOn(node: TestNode, command: string): Promise<string> {
  return shellOn(node, `${command} </dev/null >>/run/servers.log 2>&1 & echo $!`);
}

/** Unpacks Debian's systemd-resolved, D-Bus and dnsmasq into a node's private root filesystem. */
export function installNameServers(node: TestNode): void {
  const packages = ["systemd-resolved", "libsystemd-shared", "dbus-daemon", "libdbus-1-3", "dnsmasq-base"];
  const dir = debianDir("bookworm", ...packages);
  const input = execFileSync("tar", ["-C", dir, "--exclude=./usr/share", "-c", "."], {
    maxBuffer: 2 ** 27,
  });
  execFileSync("nsenter", [...nsenterArgs(node), "tar", "-C", "/", "--keep-directory-symlink", "-x"], {
    input,
  });
}

const busConfig = `<busconfig>
  <type>system</type>
  <listen>unix:path=/run/dbus/system_bus_socket</listen>
  <policy context="default">
    <allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
  </policy>
</busconfig>`;

/**
 * Starts D-Bus and systemd-resolved on a node and points resolv.conf at the stub resolver. `settings` are
 * resolved.conf lines.
 */
export async function startResolved(node: TestNode, settings: readonly string[]): Promise<void> {
  await shellOn(
    node,
    `mkdir -p /run/dbus /run/systemd
    grep -q ^systemd-resolve: /etc/passwd || echo systemd-resolve:x:64077:64077::/:/bin/false >>/etc/passwd
    printf '%s\\n' '[Resolve]' ${settings.map((line) => `'${line}'`).join(" ")} >/etc/systemd/resolved.conf
    ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
    echo '${busConfig}' >/run/dbus/bus.conf
    dbus-daemon --fork --config-file=/run/dbus/bus.conf </dev/null >>/run/servers.log 2>&1`,
  );
  await startOn(node, "/lib/systemd/systemd-resolved");
}
