// Each run is one customer's account. It books a charge, and answers with the number of the receipt.

import { App, Failure } from "./postrider/index.js";

const CREDIT_LIMIT = 5000; // cents

export const app = new App();

app.agent("billing", { state: { charges: 0, cents: 0 } }).on("charge", (account, ctx, { order, cents }) => {
  if (account.cents + cents > CREDIT_LIMIT) throw new Failure("over the credit limit");

  account.charges += 1;
  account.cents += cents;
  ctx.emit("customer.charged", { cents }, { subject: order });
  return account.charges;
});

app.main(import.meta);
