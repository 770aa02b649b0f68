"""A Socket.IO server on each node. What one of them emits must reach the clients of all."""
import importlib.metadata
import queue
import sys
import threading
import time

import redis
import socketio

addrs = sys.argv[1:]
servers, sent = [], []
for addr in addrs:
    server = socketio.Server(client_manager=socketio.RedisManager("redis://" + addr), async_mode="threading")
    server.start_background_task = lambda run: threading.Thread(target=run, daemon=True).start()
    packets = queue.Queue()
    server.eio.send = lambda sid, packet, packets=packets: packets.put(packet)  # in place of a browser
    server.eio.send_packet = lambda sid, packet, packets=packets: packets.put(packet.data)
    server._handle_eio_connect("browser", {})
    server._handle_eio_message("browser", "0")
    packets.get(timeout=10)  # the server has accepted the browser
    servers.append(server)
    sent.append(packets)

deadline = time.time() + 10
while redis.Redis.from_url("redis://" + addrs[0]).pubsub_numsub("socketio")[0][1] < len(addrs):  # of all nodes
    assert time.time() < deadline, "a server has not subscribed"
    time.sleep(0.01)

for i in range(30):
    servers[i % len(servers)].emit("count", i)
for packets in sent:
    got = [packets.get(timeout=10) for _ in range(30)]
    assert sorted(got) == sorted('2["count",%d]' % i for i in range(30)), got  # a server's own events overtake the others

print(importlib.metadata.version("python-socketio"))
