# orders ─ score ─> scored ─ service.py ─> invoices
#            └ asks service.py
stations:
  orders:
  scored:
    groups:
      billing:
  invoices:

flows:
  score:
    from: orders
    call: nats:risk.score
    into: payload.risk
    parallel: 32
    to: scored
