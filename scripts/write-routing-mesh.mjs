// Writes docs/internals/routing-mesh.md from the tables of a lab, or with --check tells whether it is up to date. Needs root.
import { routingMeshPage } from "../dist/test/packet-path/mesh-page.js";
import { writeLivePage } from "./live-page.mjs";

writeLivePage("routing-mesh", await routingMeshPage());
