subscriptions:
  shop-partner:
    filter: type = "com.example.shop.order.placed"
    webhook:
      url: { env: SHOP_WEBHOOK_URL }
      secret_url: false
      format: json
    # To choose the signing secret: secret: { env: SHOP_WEBHOOK_SECRET }

  shop-shipping:
    filter: type = "com.example.shop.order.placed"
    pull: {}

  shop-billing:
    filter: type = "com.example.shop.order.placed"
    pull: {}

  shop-mail:
    filter: type = "com.example.shop.invoice.created"
    pull: {}
