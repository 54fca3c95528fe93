# One campaign as an indexed Job: each pod is a shard. kubernetes-merge.yml merges them afterwards.
# Set TEMBLOR_IMAGE to your image, which has temblor, and your program and campaign.toml in /campaign (see CI.md),
# and NIGHT to a new number, such as the date:
#   envsubst '$TEMBLOR_IMAGE $NIGHT' < kubernetes.yml | kubectl apply -f -
#
# A real system needs the rights in `securityContext` below, and so a namespace with the Pod Security level `privileged`:
#   kubectl label namespace NAME pod-security.kubernetes.io/enforce=privileged
# At the level `baseline`, no pod with these rights is admitted, and the Job waits until its deadline.
apiVersion: batch/v1
kind: Job
metadata:
  name: temblor-$NIGHT
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  # Twice the campaign's `time`, and the wait for the pods.
  activeDeadlineSeconds: 7200
  # A violation is an answer: its shard is not started again, and the other shards go on.
  backoffLimitPerIndex: 0
  # A shard whose pod was evicted is repeated.
  podFailurePolicy:
    rules:
      - action: Ignore
        onPodConditions:
          - type: DisruptionTarget
            status: "True"
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      containers:
        - name: shard
          image: $TEMBLOR_IMAGE
          workingDir: /campaign
          # A service needs these rights for its machines. A node over stdin and stdout does not.
          # securityContext:
          #   capabilities: {add: [SYS_ADMIN, NET_ADMIN, NET_RAW, SETFCAP]}
          #   seccompProfile: {type: Unconfined}
          #   appArmorProfile: {type: Unconfined}
          # Disk faults also need /dev/fuse: from a device plugin of your cluster, or by adding
          #   privileged: true
          command: ["sh", "-euc"]
          # It continues from what earlier nights found and learned.
          args:
            - |
              out=/results/$NIGHT/$JOB_COMPLETION_INDEX
              mkdir -p "$out"
              for kept in /results/whole/*.learned.json /results/whole/regressions; do if [ -e "$kept" ]; then cp -Rpu -- "$kept" "$out"; fi; done
              exec temblor campaign campaign.toml --seed="$NIGHT" --shard=auto --jobs="$((2 * ${CPUS:-1}))" \
                --out="$out" --regressions="$out/regressions"
          env:
            # A request for CPUs is no limit, so a pod would size itself for the whole node.
            - name: CPUS
              valueFrom:
                resourceFieldRef:
                  resource: requests.cpu
            # The nodes' data stays on a local disk. Only the results go to the shared volume.
            - name: TEMBLOR_SCRATCH
              value: /scratch
            # Kubernetes sets JOB_COMPLETION_INDEX, but not the number of shards.
            - name: SHARD_TOTAL
              value: "4"
            - name: JOB_COMPLETION_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.annotations['batch.kubernetes.io/job-completion-index']
          resources:
            requests:
              cpu: "2"
              memory: 4Gi
              ephemeral-storage: 8Gi
            # A limit on CPU would stall the nodes at random, so there is none.
            limits:
              memory: 4Gi
          volumeMounts:
            - name: scratch
              mountPath: /scratch
            - name: results
              mountPath: /results
      volumes:
        - name: scratch
          emptyDir: {}
        # All pods write to it, so the claim needs ReadWriteMany.
        - name: results
          persistentVolumeClaim:
            claimName: temblor-results
