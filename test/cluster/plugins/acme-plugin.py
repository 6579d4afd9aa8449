"""A Docker plugin with a global-scope network driver and an IPAM driver. It shares no code with weft.

Usage: acme-plugin.py SOCKET DATABASE NODE

The plugins on all nodes share one SQLite file, which stands in for a central database. To inject a failure, add a row
to the `faults` table: the method does its work, then exits (`die`) or blocks (`hang`) before responding.
"""

import http.server
import ipaddress
import json
import os
import socketserver
import sqlite3
import subprocess
import sys
import threading

socket_path, database, node = sys.argv[1:]
SCHEMA = """
create table if not exists pools (pool text primary key, request text);
create table if not exists addresses (pool text, address text primary key, request text);
create table if not exists networks (id text primary key, vni integer unique);
create table if not exists hosts (node text, address text, is_self integer, primary key (node, address));
create table if not exists calls (node text, method text);
create table if not exists faults (method text primary key, fault text);
"""


def ip(*words):
    subprocess.run(["ip", *words], check=True, capture_output=True)


def request_pool(db, message):
    request = message["Options"].get("weft.request")
    known = db.execute("select pool from pools where request = ?", [request]).fetchone()
    if known is None:
        taken = {pool for (pool,) in db.execute("select pool from pools")}
        own = [f"fd77:{n}::/64" if message["V6"] else f"10.77.{n}.0/24" for n in range(1, 100)]
        known = [message["Pool"] or next(pool for pool in own if pool not in taken)]
        db.execute("insert into pools values (?, ?)", [known[0], request])
    return {"PoolID": known[0], "Pool": known[0]}


def request_address(db, message):
    pool, request = ipaddress.ip_network(message["PoolID"]), message["Options"].get("weft.request")
    known = db.execute("select address from addresses where request = ?", [request]).fetchone()
    if known is None:
        taken = {address for (address,) in db.execute("select address from addresses")}
        # Skip the first 100 addresses so that tests can tell whether weft or the plugin allocated an address.
        own = (str(pool[n]) for n in range(100, 250))
        known = [message["Address"] or next(address for address in own if address not in taken)]
        db.execute("insert into addresses values (?, ?, ?)", [str(pool), known[0], request])
    return {"Address": f"{known[0]}/{pool.prefixlen}"}


def release(table, column, field):
    def delete(db, message):
        db.execute(f"delete from {table} where {column} = ?", [message[field]])

    return delete


def allocate_network(db, message):
    free = "select coalesce(max(vni), 700) + 1 from networks"
    db.execute(f"insert or ignore into networks values (?, ({free}))", [message["NetworkID"]])
    (vni,) = db.execute("select vni from networks where id = ?", [message["NetworkID"]]).fetchone()
    return {"Options": {"acme.vni": str(vni)}}


def discover_new(db, message):
    host = message["DiscoveryData"]
    db.execute("insert or replace into hosts values (?, ?, ?)", [node, host["Address"], host["Self"]])


def discover_delete(db, message):
    db.execute("delete from hosts where node = ? and address = ?", [node, message["DiscoveryData"]["Address"]])


def create_network(db, message):
    name = message["NetworkID"][:10]
    vni = message["Options"]["com.docker.network.generic"]["acme.vni"]
    hosts = db.execute("select address, is_self from hosts where node = ?", [node]).fetchall()
    (own,) = [address for address, is_self in hosts if is_self]
    ip("link", "add", f"ab{name}", "up", "type", "bridge")
    ip("link", "add", f"ax{name}", "up", "master", f"ab{name}", "type", "vxlan", "id", vni, "local", own, "dstport", "8473")
    for other in [address for address, is_self in hosts if not is_self]:
        subprocess.run(["bridge", "fdb", "append", "00:00:00:00:00:00", "dev", f"ax{name}", "dst", other], check=True)


def delete_network(db, message):
    for kind in ["ax", "ab"]:
        ip("link", "del", kind + message["NetworkID"][:10])


def join(db, message):
    name, bridge = message["EndpointID"][:10], "ab" + message["NetworkID"][:10]
    ip("link", "add", f"ah{name}", "up", "master", bridge, "type", "veth", "peer", "name", f"ac{name}", "mtu", "1450")
    return {"InterfaceName": {"SrcName": f"ac{name}", "DstPrefix": "eth"}, "DisableGatewayService": True}


def constant(response):
    return lambda db, message: response


METHODS = {
    "Plugin.Activate": constant({"Implements": ["NetworkDriver", "IpamDriver"]}),
    "IpamDriver.GetDefaultAddressSpaces": constant({"LocalDefaultAddressSpace": "here", "GlobalDefaultAddressSpace": "all"}),
    "IpamDriver.RequestPool": request_pool,
    "IpamDriver.ReleasePool": release("pools", "pool", "PoolID"),
    "IpamDriver.RequestAddress": request_address,
    "IpamDriver.ReleaseAddress": release("addresses", "address", "Address"),
    "NetworkDriver.GetCapabilities": constant({"Scope": "global"}),
    "NetworkDriver.AllocateNetwork": allocate_network,
    "NetworkDriver.FreeNetwork": release("networks", "id", "NetworkID"),
    "NetworkDriver.DiscoverNew": discover_new,
    "NetworkDriver.DiscoverDelete": discover_delete,
    "NetworkDriver.CreateNetwork": create_network,
    "NetworkDriver.DeleteNetwork": delete_network,
    "NetworkDriver.CreateEndpoint": constant({}),
    "NetworkDriver.DeleteEndpoint": constant({}),
    "NetworkDriver.Join": join,
    "NetworkDriver.Leave": lambda db, message: ip("link", "del", "ah" + message["EndpointID"][:10]),
}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        method = self.path[1:]
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])) or "{}")
        if method not in METHODS:
            return self.respond(404, {})
        db = sqlite3.connect(database, timeout=30)
        try:
            with db:
                db.execute("insert into calls values (?, ?)", [node, method])
                response = METHODS[method](db, message) or {}
                fault = db.execute("delete from faults where method = ? returning fault", [method]).fetchall()
        except Exception as error:
            response, fault = {"Err": repr(error)}, []
        db.close()
        if fault == [("die",)]:
            os._exit(9)
        if fault == [("hang",)]:
            threading.Event().wait()
        self.respond(200, response)

    def respond(self, status, body):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *words):
        pass


sqlite3.connect(database, timeout=30).executescript(SCHEMA)
os.makedirs(os.path.dirname(socket_path), exist_ok=True)
if os.path.exists(socket_path):
    os.unlink(socket_path)
server = socketserver.ThreadingUnixStreamServer(socket_path, Handler)
print("ready", flush=True)
server.serve_forever()
