// How far orders have come.
import { count } from '../format';
import { Badge } from '../parts/basics';
import { useFirst } from '../parts/left-out';
import { labelOf } from '../plant/model';
import { t } from '../texts';
import type { Order } from './types';

interface Props {
  orders: Order[];
  /** So many are shown at first. */
  shown: number;
  namesMachines: boolean;
  /** In a report an order leads to its figures, and is marked while it is in progress. */
  linkOf?: (order: string) => string;
}

export function OrderList({ orders, shown, ...props }: Props) {
  const { shown: listed, rest } = useFirst(orders, shown);
  return (
    <ul class="orders">
      {listed.map((order) => (
        <Progress key={`${order.device_id} ${order.order}`} order={order} {...props} />
      ))}
      {orders.length > listed.length && <li>{rest}</li>}
    </ul>
  );
}

function Progress({ order, namesMachines, linkOf }: { order: Order } & Pick<Props, 'namesMachines' | 'linkOf'>) {
  const { quantity } = order;
  const good = order.good === null ? undefined : Math.round(order.good);
  const made = good === undefined ? '–' : `${order.approximate ? '≈\u00a0' : ''}${count(good)}`;
  const name = t.production.orderNamed(order.order);
  const left = quantity && good !== undefined ? quantity - good : undefined;
  return (
    <li>
      <span class="order">
        <b>{linkOf ? <a href={linkOf(order.order)}>{name}</a> : name}</b>{' '}
        <small>{[order.product, namesMachines && labelOf(order.device_id)].filter(Boolean).join(' · ')}</small>{' '}
        {linkOf && order.is_present && <Badge tone="info">{t.production.present}</Badge>}
      </span>
      <span title={order.approximate}>
        {quantity ? t.production.ofQuantity(made, count(quantity)) : t.production.good(made)}{' '}
        {left !== undefined && left > 0 && `· ${t.production.left(count(left))}`}
        {left !== undefined && left <= 0 && <Badge tone="ok">{t.production.complete}</Badge>}
      </span>
      {quantity ? (
        <div class="gauge">
          <span style={{ width: `${Math.min((good ?? 0) / quantity, 1) * 100}%` }} />
        </div>
      ) : null}
    </li>
  );
}
