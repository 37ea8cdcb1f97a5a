import * as sdk from "@weir/sdk";
import { env } from "cloudflare:workers";
import useWeir from "./service.cjs";

const weir = sdk.createWeirClient({ baseUrl: env.WEIR_URL, token: env.WEIR_TOKEN });
const publish = (id) => weir.publish({ id, source: "/worker", type: "t" });

let globalPublisher;
try {
  globalPublisher = weir.publisher();
} catch (error) {
  globalPublisher = error;
}

const routes = {
  service: () => useWeir(sdk, weir),
  publish: async (ids) => (await Promise.all(ids.split(",").map(publish))).map(({ name }) => name),
  abandon: (id) => void publish(id),
  globalPublisher: () => globalPublisher,
  async get(baseUrl) {
    return (await sdk.createWeirClient({ baseUrl, token: "t" }).get("events/a:1").catch(sdk.weirErrorOf))
      .message;
  },
};

export default {
  async fetch({ url }) {
    const { pathname, search } = new URL(url);
    return new Response(String(await routes[pathname.slice(1)](search.slice(1))));
  },
};
