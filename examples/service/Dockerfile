FROM python:3.15-slim
RUN pip install --no-cache-dir nats-py==2.17.0
WORKDIR /app
COPY service.py .
USER 10001:10001
CMD ["python", "service.py"]
