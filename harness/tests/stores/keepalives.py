"""Without arguments, a server that counts the clients that TCP has given up. With the path of temblor, a script that cuts them."""

import socket
import subprocess
import sys
import threading
import time

timeouts = []


def serve(peer):
    request = peer.recv(9)
    peer.sendall(b"%d" % len(timeouts))
    if request == b"later":
        time.sleep(2)
        peer.sendall(b"!")
    if request == b"watch":
        peer.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT):
            peer.setsockopt(socket.IPPROTO_TCP, option, 1)
    try:
        peer.recv(1)
    except TimeoutError:
        timeouts.append(peer)


def ask(request):
    link = socket.create_connection(("n1", 80), 30)
    link.sendall(request)
    return link, int(link.recv(1))


if len(sys.argv) == 1:
    listener = socket.create_server(("", 80))
    while True:
        threading.Thread(target=serve, args=listener.accept()[:1]).start()
for cuts, mode in enumerate(["drop", "hold"], 1):
    watched, waiting = ask(b"watch"), ask(b"later")
    subprocess.run([sys.argv[1], "ctl", "partition", "client1", "--to", "n1", f"mode={mode}"], check=True)
    time.sleep(4)
    subprocess.run([sys.argv[1], "ctl", "heal"], check=True)
    assert waiting[0].recv(1) == b"!", "data is lost"
    assert ask(b"count")[1] == cuts, "the server has not noticed the cut"
