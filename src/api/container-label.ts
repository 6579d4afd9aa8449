/** Label that holds the ID assigned to a container by an external engine, such as Docker. */
export const containerLabel = "engine.container-id";
