// Installs any missing Debian packages needed for development. Each set includes the previous ones:
//  node scripts/install-test-tools.mjs run     for running containers and the demo
//  node scripts/install-test-tools.mjs         for `npm test`
//  node scripts/install-test-tools.mjs full    for `npm run test:full`
//  node scripts/install-test-tools.mjs bench   for the benchmarks
// No services are started or enabled. Tests start their own in separate namespaces.
import { installTools } from "./test-tools.mjs";

try {
  installTools(process.argv[2] ?? "test");
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}
