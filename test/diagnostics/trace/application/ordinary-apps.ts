// One stack of real software, in which some services are healthy and the others each have one ordinary mistake.

/** A web app that does what MODE says for a request to /. It logs like Flask. */
const python = `import os, sys, time, threading, traceback, psycopg2, ssl
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
mode = os.environ.get("MODE", "ok")

def query(sql):
    connection = psycopg2.connect(os.environ["DB"])
    try: connection.cursor().execute(sql)
    finally: connection.close()

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        status, location = 200, None
        print("request from", self.headers["User-Agent"], "for", self.headers["Host"], self.path)
        try:
            if mode == "db": query("select 1")
            if mode == "hung": query("select pg_sleep(600)")
            if mode == "locked" and self.path == "/api": query("select pg_sleep(100)")
            if mode == "api" and self.path == "/api": query("select * from missing")
            if mode == "second" and os.environ["SLOT"] == "2": raise KeyError("SECRET_KEY")
            if mode == "login": status = 401
            if mode == "silent": status = 500; query("select 1")
            if mode == "hosts" and not self.headers["Host"].startswith("localhost"): status = 400
            if mode == "loop": status, location = 301, "http://" + self.headers["Host"] + self.path
        except Exception:
            traceback.print_exc()
            status = 500
        self.send_response(status)
        if location: self.send_header("Location", location)
        self.send_header("Content-Length", "0")
        self.end_headers()

if mode == "noisy":
    for _ in range(7): print("ERROR: cannot connect to the database yet"); time.sleep(1)
    threading.Timer(15, lambda: print("ERROR: one request failed")).start()
if mode == "crash": time.sleep(3); raise RuntimeError("SECRET_KEY is not set")
server = ThreadingHTTPServer((os.environ.get("BIND", ""), 8000), Handler)
if mode == "tls":
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("/tls.pem")
    server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
`;

export const appFiles = (tlsPem: string) => [
  { name: "app.py", content: python },
  { name: "tls.pem", content: tlsPem },
];

/** Like ioredis, reconnects forever and never logs what the server said. */
const redisClient = `
  const dial = () => require("net").connect(6379, "protected").resume()
    .on("close", () => { console.error("Error: write EPIPE"); setTimeout(dial, 1000); }).on("error", () => {});
  dial();
  require("http").createServer((_, response) => response.end()).listen(3000);`;

/** Requests some paths once a second, as users would. */
const visitor = `
  setInterval(() => process.argv.slice(1).forEach((url) => fetch(url).then((r) => r.text(), () => {})), 1000);`;

export type Images = Readonly<Record<"python" | "nginx" | "postgres" | "redis" | "traefik", string>>;

/** Returns the Compose files, by stack name. */
export function ordinaryStacks(images: Images) {
  const on = (constraint: string, more = {}) => ({ placement: { constraints: [constraint] }, ...more });
  const base = { stop_grace_period: "0s", deploy: on("node.hostname==node1") };
  const db = (password: string, user = "postgres", host = "db") =>
    `postgresql://${user}:${password}@${host}/postgres`;
  const app = (MODE: string, more = {}, environment = {}) => ({
    ...base,
    image: images.python,
    command: ["python3", "-u", "/app.py"],
    environment: { MODE, DB: db("secret"), SLOT: "{{.Task.Slot}}", ...environment },
    ...more,
  });
  const routed = (name: string, more: Record<string, string> = {}) => ({
    labels: {
      "traefik.enable": "true",
      [`traefik.http.routers.${name}.rule`]: `Host(\`${name}.example.org\`)`,
      [`traefik.http.services.${name}.loadbalancer.server.port`]: "8000",
      ...more,
    },
  });
  const nginx = (server: string, more = {}) => ({
    ...base,
    image: images.nginx,
    environment: {
      CONFIG: `daemon off; pid /run/nginx.pid; error_log stderr; events {} http { server { listen 80; ${server} } }`,
    },
    command: ["sh", "-c", 'echo "$$CONFIG" > /tmp/nginx.conf; exec nginx -c /tmp/nginx.conf'],
    ...more,
  });
  const node = (script: string, ...args: readonly string[]) => ({
    ...base,
    "x-weft-rootfs": "/",
    command: [process.execPath, "-e", script, ...args],
  });
  const redis = (...args: readonly string[]) => ({
    ...base,
    image: images.redis,
    command: ["redis-server", ...args],
  });
  const postgres = { ...base, image: images.postgres, environment: { POSTGRES_PASSWORD: "secret" } };
  const everywhere = (replicas: number) => ({ deploy: on("node.hostname!=node3", { replicas }) });
  const visited = [
    "scanned",
    "scanned/wp-login.php",
    "api:8000/api",
    "password:8000",
    "at:8000",
    "full:8000",
    "variable",
    "local:8000",
    "secure",
  ];
  const services = {
    traefik: {
      ...base,
      image: images.traefik,
      command: [
        "--providers.docker",
        "--providers.docker.exposedByDefault=false",
        "--entryPoints.web.address=:80",
      ],
      ports: ["80:80"],
      volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"],
    },
    db: postgres,
    small: {
      ...postgres,
      command: [
        "sh",
        "-c",
        "initdb --no-sync -A trust; echo host all all all trust >> $$PGDATA/pg_hba.conf; exec postgres -h 0.0.0.0 -N 5",
      ],
    },
    hog: app("", {
      command: [
        "python3",
        "-c",
        `import psycopg2, time\nheld = []\nwhile True:\n  try: held.append(psycopg2.connect("${db("secret", "postgres", "small")}"))\n  except Exception: time.sleep(1)`,
      ],
    }),
    cache: redis("--protected-mode", "no"),
    visitor: node(visitor, ...visited.map((one) => `http://${one}`)),

    shop: app("db", { ...routed("shop"), ...everywhere(3), ports: ["8091:8000"] }),
    login: app("login"),
    noisy: app("noisy"),
    empty: nginx("root /tmp/none;"),

    upstream: nginx("location / { proxy_pass http://shpo:8000; }"),
    bound: redis("--bind", "127.0.0.1"),
    waiter: {
      ...redis(),
      command: ["sh", "-c", "while sleep 1; do redis-cli -h bound ping > /dev/null 2>&1; done"],
    },
    label: app("ok", routed("label", { "traefik.http.services.label.loadbalancer.server.port": "80" })),
    variable: nginx("location / { set $$to shop; proxy_pass http://$$to:8000; }"),
    password: app("db", {}, { DB: db("wrong") }),
    at: app("db", {}, { DB: db("se@cret") }),
    full: app("db", {}, { DB: db("secret", "postgres", "small") }),
    selfsigned: app(
      "tls",
      routed("selfsigned", { "traefik.http.services.selfsigned.loadbalancer.server.scheme": "https" }),
    ),
    protected: redis(),
    sessions: node(redisClient),
    second: app("second", everywhere(3)),
    hung: app("hung"),
    api: app("api"),
    locked: app("locked"),
    scanned: nginx("access_log /dev/stdout; location = / { return 200; }"),
    patient: node('setInterval(() => fetch("http://locked:8000/api").catch(() => {}), 8000)'),
    silent: app("silent"),
    local: app("ok", {}, { BIND: "127.0.0.1" }),
    metered: node('for (const on of [[9100], [3000, "127.0.0.1"]]) http.createServer().listen(...on)'),
    migrating: { ...node("setInterval(() => {}, 1e6)"), ...routed("migrating") },
    done: { ...node(""), deploy: { ...base.deploy, mode: "replicated-job" } },
    crash: app("crash"),
    hosts: app("hosts", routed("hosts")),
    loop: app("loop", routed("loop")),
    entry: app("ok", routed("entry", { "traefik.http.routers.entry.entrypoints": "websecure" })),
    plain: app("ok"),
    secure: nginx("location / { resolver 127.0.0.11; set $$to t_plain; proxy_pass https://$$to:8000; }", {
      ports: ["8092:80"],
    }),
  };
  // These fail in their stack's own web server, whose log doesn't name the application.
  const behind = (server: string, port: number, request: string) => ({
    services: {
      app: app("ok"),
      web: nginx(`access_log /dev/stdout; ${server}`, { ports: [`${port}:80`] }),
      visitor: node(`setInterval(() => fetch("http://web/", ${request}).catch(() => {}), 2000)`),
    },
  });
  return {
    t: { services },
    upload: behind(
      "location / { proxy_pass http://app:8000; }",
      8093,
      '{ method: "POST", body: "x".repeat(2e6) }',
    ),
    circle: behind("return 301 /;", 8094, "{}"),
  };
}
