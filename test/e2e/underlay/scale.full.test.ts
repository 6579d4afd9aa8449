import { needsKernel } from "../../support/needs-kernel.ts";
import { manyEndpoints } from "./many.ts";
import { uplink } from "./wire.ts";

needsKernel("macvlan");

manyEndpoints(uplink);
