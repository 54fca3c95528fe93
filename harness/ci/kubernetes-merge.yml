# Merges the shards of kubernetes.yml in /results/whole, and keeps there what the next night needs.
# Apply it with the same variables once that Job is complete or has failed:
#   envsubst '$TEMBLOR_IMAGE $NIGHT' < kubernetes-merge.yml | kubectl apply -f -
apiVersion: batch/v1
kind: Job
metadata:
  name: temblor-merge-$NIGHT
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 1200
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      containers:
        - name: merge
          image: $TEMBLOR_IMAGE
          command: ["sh", "-euc"]
          args:
            - |
              mkdir -p /results/whole
              for found in /results/$NIGHT/*/regressions; do if [ -d "$found" ]; then cp -Rpu "$found" /results/whole; fi; done
              exec temblor merge /results/$NIGHT/*/*-campaign-* --out /results/whole
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              memory: 1Gi
          volumeMounts:
            - name: results
              mountPath: /results
      volumes:
        - name: results
          persistentVolumeClaim:
            claimName: temblor-results
