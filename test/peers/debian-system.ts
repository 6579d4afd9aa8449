import { execFileSync } from "node:child_process";
import path from "node:path";
import { cacheFolder, keptFolder } from "../vm/kept-folder.ts";
import { mirror } from "./debian-suite.ts";
import { findProgram } from "./programs.ts";

/** What a provider's image has besides Debian's base. */
const installed = ["systemd", "dbus", "openssh-server", "sudo", "xz-utils", "busybox-static"];
/** What the system's apt can install without a network. */
const offered = ["runc", "conmon", "skopeo", "tini", "etcd-server", "systemd-resolved"];

/**
 * Returns the root folder of a new Debian 12 with systemd and sshd, and with neither weft nor Node. debootstrap makes it once, in the
 * cache. Do not change it: lay an overlay over it. Throws if the packages cannot be fetched.
 */
export function debianSystem(): string {
  return keptFolder(path.join(cacheFolder(), ["system", ...installed, ...offered].join("+")), (root) => {
    const options = ["--variant=minbase", `--include=${installed.join(",")}`];
    // In a mount namespace, because debootstrap mounts /proc and /sys.
    const script = `set -e
      ${findProgram("debootstrap")} ${options.join(" ")} bookworm "$0" '${mirror()}'
      chroot "$0" sh -ec '${localArchive}'`;
    execFileSync("unshare", ["--mount", "sh", "-c", script, root], { stdio: ["ignore", "ignore", "pipe"] });
  });
}

/** Returns a copy of {@link debianSystem} in which apt has installed the offered packages. Only weft starts an etcd there. */
export function debianSystemWithPrograms(): string {
  const plain = debianSystem();
  return keptFolder(`${plain}+installed`, (root) => {
    const install = `apt-get update && apt-get install --yes --no-install-recommends ${offered.join(" ")}
      systemctl disable etcd`;
    const script = `cp -a '${plain}/.' "$0" && chroot "$0" sh -ec '${install}'`;
    execFileSync("sh", ["-c", script, root], { stdio: ["ignore", "ignore", "pipe"] });
  });
}

/** Replaces apt's sources by a folder with the offered packages, and forgets the lists, as a provider's image does. */
const localArchive = `
  apt-get clean
  apt-get update
  apt-get install --yes --download-only --no-install-recommends ${offered.join(" ")}
  mkdir /srv/archive && cd /srv/archive && mv /var/cache/apt/archives/*.deb .
  for file in *.deb; do
    name=$(echo "$file" | tr % _) && mv "$file" "x$name"
    dpkg-deb --field "x$name"
    printf "Filename: ./%s\\nSize: %s\\nSHA256: %.64s\\n\\n" "x$name" $(stat -c %s "x$name") "$(sha256sum "x$name")"
  done > Packages
  echo "deb [trusted=yes] file:/srv/archive ./" > /etc/apt/sources.list
  rm -r /var/lib/apt/lists/*`;
