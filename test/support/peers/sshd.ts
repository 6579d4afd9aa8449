import { execFileSync } from "node:child_process";
import { globSync, mkdirSync, mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { weftProgram } from "../../cli/weft-program.ts";
import { type TestNetns, withNetns } from "../netns-fixture.ts";
import { debianDir } from "./debian-suite.ts";
import { findProgram, startServer } from "./programs.ts";

/** An OpenSSH server on 127.0.0.1 of a private network namespace, where root can log in and run weft. */
export interface Sshd {
  readonly netns: TestNetns;
  /** HOME on both sides. It has `ssh_config`, `key`, `authorized_keys`, and a `bin` that comes first on PATH. */
  readonly dir: string;
  /** The environment for a client. */
  readonly env: { readonly PATH: string; readonly HOME: string; readonly XDG_RUNTIME_DIR: string };
  /** Returns the number of successful logins so far. */
  logins(): number;
}

/** sshd needs a user and a directory for privilege separation, which it gets in a mount namespace. */
const start = `mount --bind "$0/passwd" /etc/passwd && mount -t tmpfs -o mode=755 none /run && mkdir /run/sshd
  LD_LIBRARY_PATH=$2 "$1" -D -e -f "$0/sshd_config" 2>&1 | tee "$0/log"`;

/** Runs `work` with a server, and then ends all of its connections. */
export function withSshd<T>(work: (sshd: Sshd) => Promise<T>): Promise<T> {
  const root = debianDir("bookworm", "openssh-server", "libwrap0");
  return withNetns(1, async ([netns]) => {
    using home = mkdtempDisposableSync(path.join(tmpdir(), "weft-sshd-"));
    const dir = home.path;
    const env = { PATH: `${dir}/bin:/usr/bin:/bin`, HOME: dir, XDG_RUNTIME_DIR: dir };
    writeFiles(dir, env.PATH);
    netns.exec("ip", "link", "set", "lo", "up");
    const libraries = globSync(`${root}/usr/lib/*-linux-gnu`).join(":");
    const command = ["sh", "-c", start, dir, `${root}/usr/sbin/sshd`, libraries];
    const namespaces = ["--mount", "--pid", "--fork", "--kill-child"];
    const server = await startServer(netns.path, "unshare", [...namespaces, ...command], "Server listening");
    const logins = () => readFileSync(`${dir}/log`, "utf8").match(/^Accepted /gm)?.length ?? 0;
    try {
      return await work({ netns, dir, env, logins });
    } finally {
      await server.stop();
    }
  });
}

function writeFiles(dir: string, searchPath: string): void {
  mkdirSync(path.join(dir, "bin"));
  for (const key of ["key", "host_key"])
    execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", path.join(dir, key)]);
  const files = {
    passwd: `root:*:0:0::${dir}:/bin/sh\nsshd:*:65533:65534::/run/sshd:/bin/false`,
    authorized_keys: readFileSync(`${dir}/key.pub`, "utf8"),
    known_hosts: `* ${readFileSync(`${dir}/host_key.pub`, "utf8")}`,
    sshd_config: `ListenAddress 127.0.0.1
      HostKey ${dir}/host_key
      AuthorizedKeysFile ${dir}/authorized_keys
      StrictModes no
      SetEnv PATH=${searchPath}`,
    ssh_config: `IdentityFile ${dir}/key\nUserKnownHostsFile ${dir}/known_hosts`,
    // ssh ignores HOME and looks up the home directory in /etc/passwd.
    "bin/ssh": `#!/bin/sh\nexec ${findProgram("ssh")} -F ${dir}/ssh_config "$@"`,
    "bin/weft": `#!/bin/sh\nexec ${process.execPath} -- ${weftProgram} "$@"`,
  };
  for (const [name, text] of Object.entries(files))
    writeFileSync(path.join(dir, name), `${text}\n`, { mode: 0o700 });
}
