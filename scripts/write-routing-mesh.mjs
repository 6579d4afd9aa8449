// Generates docs/internals/routing-mesh.md from a live lab. --check verifies it instead. Requires root.
import { routingMeshPage } from "../dist/test/docs/packet-path/mesh-page.js";
import { writeOrCheck } from "./generated-file.mjs";

writeOrCheck("routing-mesh", "docs/internals/routing-mesh.md", await routingMeshPage());
