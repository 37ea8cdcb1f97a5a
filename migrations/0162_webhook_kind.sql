-- Weir 0.3 stored some webhooks under a kind of their own, to hide them from Weir 0.2.
update delivery.subscription set destination = destination || '{"kind": "webhook"}' where destination ->> 'kind' = 'webhook-v2';
