// Preloaded into every test process by `npm run test:coverage`. Writes coverage for src/ to the
// WEFT_COVERAGE directory. NODE_V8_COVERAGE is not used because it counts every call and dumps every module,
// which takes minutes.
import { writeFileSync } from "node:fs";
import { Session } from "node:inspector";
import { join } from "node:path";
import { isMainThread } from "node:worker_threads";

const sources = new URL("../../../src/", import.meta.url).href;
const dir = process.env.WEFT_COVERAGE;
if (dir !== undefined && isMainThread) {
  const session = new Session();
  session.connect();
  session.post("Profiler.enable");
  session.post("Profiler.startPreciseCoverage", { callCount: false, detailed: true });
  process.on("exit", () =>
    session.post("Profiler.takePreciseCoverage", (error, taken) => {
      if (error !== null) throw error;
      const scripts = taken.result.filter(({ url }) => url.startsWith(sources));
      writeFileSync(join(dir, `${process.pid}-${Date.now()}.json`), JSON.stringify(scripts));
    }),
  );
}
