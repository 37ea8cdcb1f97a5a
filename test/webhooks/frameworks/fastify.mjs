import Fastify from "fastify";

const app = Fastify();
app.post("/hook", (request) => ({ received: request.body.data }));
await app.listen({ host: "127.0.0.1", port: Number(process.env.PORT) });
