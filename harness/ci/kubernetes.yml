# One campaign as an indexed Job: each pod is a shard. The volume is read by `temblor merge` afterwards.
# Set TEMBLOR_IMAGE to your image, which has temblor, and your program and campaign.toml in /campaign (see CI.md):
#   envsubst '$TEMBLOR_IMAGE' < kubernetes.yml | kubectl apply -f -
apiVersion: batch/v1
kind: Job
metadata:
  name: temblor
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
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
      containers:
        - name: shard
          image: $TEMBLOR_IMAGE
          workingDir: /campaign
          # A service needs these rights for its machines. A node over stdin and stdout does not.
          # securityContext:
          #   capabilities: {add: [SYS_ADMIN, NET_ADMIN, NET_RAW, SETFCAP]}
          #   seccompProfile: {type: Unconfined}
          #   appArmorProfile: {type: Unconfined}
          command: ["temblor"]
          args:
            - campaign
            - /campaign/campaign.toml
            - --seed=1
            - --shard=auto
            - --out=/results/$(JOB_COMPLETION_INDEX)
            - --regressions=/results/$(JOB_COMPLETION_INDEX)/regressions
          env:
            # Kubernetes sets JOB_COMPLETION_INDEX; how many there are it does not tell.
            - name: SHARD_TOTAL
              value: "4"
            - name: JOB_COMPLETION_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.annotations['batch.kubernetes.io/job-completion-index']
          resources:
            requests:
              cpu: "2"
              memory: 2Gi
          volumeMounts:
            - name: results
              mountPath: /results
      volumes:
        # All pods write to it, so the claim needs ReadWriteMany.
        - name: results
          persistentVolumeClaim:
            claimName: temblor-results
