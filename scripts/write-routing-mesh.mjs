// Generates docs/internals/routing-mesh.md from a live lab. --check verifies it instead. Requires root.
import { routingMeshPage } from "../dist/test/docs/packet-path/mesh-page.js";
import { writeLivePage } from "./live-page.mjs";

writeLivePage("routing-mesh", await routingMeshPage());
