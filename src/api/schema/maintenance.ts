import { z } from "zod";

/** What is happening to one replica during a drain or a rebalance. */
export const ReplicaMove = z
  .strictObject({
    Replica: z.string().meta({ description: "Such as web.2, or the name of a global service." }),
    State: z.enum(["moving", "moved", "stopped", "failed"]).meta({
      description:
        "moved: its new task runs and its old task has stopped; stopped: it needs no replacement; failed: it could not move.",
    }),
    Message: z.string().meta({ description: "What it is waiting for, where it went, or why it failed." }),
  })
  .meta({ id: "ReplicaMove" });
export type ReplicaMove = z.infer<typeof ReplicaMove>;

export const MoveProgress = z
  .strictObject({
    Replicas: z.array(ReplicaMove),
    Done: z.boolean().meta({ description: "Set in the last message, unless the stream was interrupted." }),
  })
  .meta({ id: "MoveProgress" });
export type MoveProgress = z.infer<typeof MoveProgress>;
