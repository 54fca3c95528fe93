-- Each transaction of pgbench adds one amount to an account, a teller and a branch, and logs it.
DO $$
DECLARE
    sums bigint[] := ARRAY[
        (SELECT sum(abalance) FROM pgbench_accounts),
        (SELECT sum(tbalance) FROM pgbench_tellers),
        (SELECT sum(bbalance) FROM pgbench_branches),
        (SELECT coalesce(sum(delta), 0) FROM pgbench_history)
    ];
BEGIN
    ASSERT sums[1] = ALL (sums), format('accounts, tellers, branches and history add up to %s', sums);
END $$;
