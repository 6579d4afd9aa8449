// Format 3 is that of both 1.0.0-rc.1 and 1.0.0-rc.2, whose records differ. Format 4 has those of 1.0.0-rc.2.

import type { FormatMigration } from "../migration.ts";
import { migrateCluster, migrateReplica } from "./cluster.ts";
import { migrateHost } from "./host.ts";

export const from3: FormatMigration = {
  from: 3,
  host: migrateHost,
  cluster: migrateCluster,
  replica: migrateReplica,
};
