// Generates docs/internals/routing-mesh.md from a live lab. --check verifies it instead. Requires root.
import { routingMeshPage } from "../test/docs/packet-path/mesh-page.ts";
import { writeOrCheck } from "./generated-file.mjs";

writeOrCheck("routing-mesh", "docs/internals/routing-mesh.md", await routingMeshPage());
