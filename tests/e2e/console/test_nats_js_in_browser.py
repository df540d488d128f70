# SPDX-License-Identifier: Apache-2.0
"""nats.js in Chromium connects over WebSocket, with compression and a cookie."""
import subprocess

from support.harness import BUILD

MODULES = BUILD / "e2e-node"
PROGRAM = """
import { wsconnect } from "@nats-io/nats-core";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
globalThis.run = async (url) => {
  const nc = await wsconnect({ servers: url, reconnect: false, timeout: 60000 });
  await (await jetstreamManager(nc, { timeout: 60000 })).streams.add({ name: "ORDERS", subjects: ["orders"] });
  const js = jetstream(nc, { timeout: 60000 });
  const sent = Array.from({ length: 50 }, (_, i) => `order ${i} `.repeat(i * 500));
  await Promise.all(sent.map((text) => js.publish("orders", text, { timeout: 60000 })));
  let same = 0;
  for await (const m of await (await js.consumers.get("ORDERS")).fetch({ max_messages: sent.length, expires: 60000 })) {
    same += m.string() === sent[m.seq - 1];
  }
  await nc.close();
  return same;
};
"""
CONFIG = """authorization { token: "from-the-cookie" }
    websocket { listen: "127.0.0.1:-1", no_tls: true, compression: true, token_cookie: login, allowed_origins: "http://127.0.0.1:%d" }"""


def test_a_page_produces_and_consumes(browser, make_server):
    bundle = subprocess.check_output([MODULES / "node_modules/.bin/esbuild", "--bundle", "--external:crypto"], input=PROGRAM, cwd=MODULES, text=True)
    site = make_server("-m", "-1")  # any page of another port will do
    server = make_server(config=CONFIG % int(site.monitoring.rpartition(":")[2]), jetstream=True)
    with browser.new_context(bypass_csp=True) as context:
        context.add_cookies([{"name": "login", "value": "from-the-cookie", "url": site.monitoring, "httpOnly": True}])
        page = context.new_page()
        page.goto(site.monitoring)
        page.add_script_tag(content=bundle)
        assert page.evaluate("url => run(url)", server.websocket) == 50
        page.goto(server.websocket.replace("ws:", "http:") + "/mqtt")
        assert page.evaluate("url => new Promise(done => { new WebSocket(url).onerror = () => done('refused') })", server.websocket) == "refused"
