import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** Whether `install.sh --client` created this installation, which then lacks the daemon's native modules. */
export function isClientOnly(): boolean {
  const url = import.meta.url; // a path in the CLI's CommonJS bundles
  const bundle = url.startsWith("file:") ? fileURLToPath(url) : url;
  return existsSync(join(dirname(bundle), "../../client-only")); // bundles are in dist/bundle
}
